//! What the `main` of the agent and of the data plane share: the runtime, the error message and the exit code.

use std::process::ExitCode;

pub(crate) fn exit_code_of(program: impl Future<Output = anyhow::Result<()>>) -> ExitCode {
    match tokio::runtime::Runtime::new().map_err(anyhow::Error::from).and_then(|runtime| runtime.block_on(program)) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("error: {}", proto::chain::in_one_line(error.as_ref()));
            ExitCode::FAILURE
        }
    }
}
