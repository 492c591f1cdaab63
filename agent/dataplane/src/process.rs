//! What the `main` of the agent and of the data plane share: the runtime, the error message and the exit code.

use std::process::ExitCode;

pub fn exit_code_of(program: impl Future<Output = anyhow::Result<()>>) -> ExitCode {
    let runtime = proto::heap::runtime_builder().build().map_err(anyhow::Error::from);
    exit_code(runtime.and_then(|runtime| runtime.block_on(program)))
}

pub(crate) fn exit_code(outcome: anyhow::Result<()>) -> ExitCode {
    match outcome {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("error: {}", proto::chain::in_one_line(error.as_ref()));
            ExitCode::FAILURE
        }
    }
}
