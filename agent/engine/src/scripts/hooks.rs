//! `post_start` hooks: when they run, and what the task is until then and after.

use super::check_script;

#[test]
fn a_task_is_not_ready_before_its_hooks_have_succeeded() {
    check_script(
        "run t1 web.1 hook
         list
         > t1 prepare shop-web-1
         > t1 says #1 preparing
         ok t1
         > t1 says #1 preparing
         > t1 start c1
         > t1 says #1 starting
         ok t1
         > t1 says #1 running starting
         > t1 run hooks in c1
         > t1 says #1 running starting (post_start has not finished yet)
         endpoints
         > t1 Running #1
         ok t1
         > t1 says #1 running
         endpoints
         > t1 Ready #1
         list",
    );
}

#[test]
fn a_hook_that_fails_is_told_and_the_container_runs_on() {
    check_script(
        "run t1 web.1 hook check
         list
         > t1 prepare shop-web-1
         > t1 says #1 preparing
         ok t1
         > t1 says #1 preparing
         > t1 start c1
         > t1 says #1 starting
         ok t1
         > t1 says #1 running starting
         > t1 run hooks in c1
         > t1 says #1 running starting (post_start has not finished yet)
         pass t1
         hook-fails t1
         > t1 says #1 running unhealthy (no db)
         pass t1
         list
         restart
         list
         > t1 says #1 running unhealthy (no db)",
    );
}

#[test]
fn hooks_run_again_after_each_start_and_are_given_up_for_a_stop() {
    check_script(
        "run t1 web.1 hook
         list
         > t1 prepare shop-web-1
         > t1 says #1 preparing
         ok t1
         > t1 says #1 preparing
         > t1 start c1
         > t1 says #1 starting
         ok t1
         > t1 says #1 running starting
         > t1 run hooks in c1
         > t1 says #1 running starting (post_start has not finished yet)
         ok t1
         > t1 says #1 running
         exit c1 1
         look t1
         > t1 says #1 exited code=1 failures=1 (exited with code 1)
         > t1 start c1
         > t1 says #2 starting failures=1 (exited with code 1)
         ok t1
         > t1 says #2 running starting failures=1
         > t1 run hooks in c1
         > t1 says #2 running starting failures=1 (post_start has not finished yet)
         stop t1
         > t1 cancel
         give-up t1
         look t1
         > t1 stop c1 2000",
    );
}
