//! Promise: what people type every day works, from any machine to any node.
//!
//! The parts share clusters, because hosts take longer to start than the commands to run.

mod copy;
mod exec;
mod laptop;
mod port_forward;
mod rights;

use laptop::{Laptop, far};

#[test]
fn an_operator_reaches_into_tasks_on_another_host() {
    let laptop = Laptop::new();
    laptop.apply(&[
        far("web", laptop::IDLE, "tmpfs: [/scratch]"),
        far(
            "echo",
            "while read line; do [ $line = quit ] && exit 7; echo got $line; done",
            "stdin_open: true | restart: 'no'",
        ),
        far("frozen", laptop::IDLE, "read_only: true"),
    ]);
    exec::streams_and_exit_codes_pass(&laptop);
    exec::signals_pass_and_nothing_is_left_running(&laptop);
    exec::attach_talks_to_the_main_process(&laptop);
    copy::trees_go_there_and_back(&laptop);
    copy::failures_are_named(&laptop);
    port_forward::reaches_the_containers_loopback(&laptop);
    rights::hold_and_are_audited(&laptop);
    exec::a_dying_agent_is_no_success(&laptop);
}
