//! Promise: what people type every day works, from any machine to any node.
//!
//! The parts share clusters, because hosts take longer to start than the commands to run.

mod copy;
mod exec;
mod grpc_health;
mod lifecycle;
mod metrics;
mod observe;
mod port_forward;
mod rights;
mod run;

use tests_blackbox::docker::engine_kind::Engines;
use tests_blackbox::docker::laptop::{IDLE, Laptop, far};

#[test]
fn an_operator_reaches_into_tasks_on_another_host() {
    let laptop = Laptop::beside_two_hosts(Engines::Mixed);
    laptop.apply(&[
        far("web", IDLE, "tmpfs: [/scratch]"),
        far(
            "echo",
            "while read line; do [ $line = quit ] && exit 7; echo got $line; done",
            "stdin_open: true | restart: 'no'",
        ),
        far("frozen", IDLE, "read_only: true"),
    ]);
    exec::streams_and_exit_codes_pass(&laptop);
    exec::signals_pass_and_nothing_is_left_running(&laptop);
    exec::attach_talks_to_the_main_process(&laptop);
    copy::trees_go_there_and_back(&laptop);
    copy::failures_are_named(&laptop);
    copy::a_task_that_never_started_is_not_taken_for_empty(&laptop);
    copy::a_long_copy_does_not_hide_its_container(&laptop);
    port_forward::reaches_the_containers_loopback(&laptop);
    rights::hold_and_are_audited(&laptop);
    exec::a_dying_agent_is_no_success(&laptop);
}

#[test]
fn an_operator_runs_stops_and_observes_services_on_another_host() {
    let laptop = Laptop::beside_two_hosts(Engines::Mixed);
    laptop.write("password", "sesame");
    let keys = "volumes: ['data:/data', /scratch] | secrets: [password] | environment: {A: unseen} | mem_limit: 64m";
    laptop.apply(&[
        far("db", &format!("echo x >>/data/starts; echo start $(wc -l </data/starts); echo other; {}", IDLE), keys),
        far(
            "web",
            "exec /shop hello",
            "depends_on: [db] | ports: ['8080:8080'] | x-wherry: {health: {tcp: {port: 8080}}}",
        ),
        "volumes: {data: {}}\nsecrets: {password: {file: password}}\n".to_owned(),
    ]);
    run::has_the_services_settings_and_passes_streams(&laptop);
    lifecycle::stop_and_start_keep_data_and_addresses(&laptop);
    lifecycle::a_restart_leaves_nobody_unserved(&laptop);
    observe::top_agrees_with_the_kernel(&laptop);
    observe::screens_speak_json(&laptop);
    metrics::need_a_token_and_have_the_names_in_use(&laptop);
    grpc_health::follows_the_serving_status(&laptop);
    observe::previous_logs_outlive_container_and_agent(&laptop);
}
