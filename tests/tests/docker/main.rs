//! The tests on real Docker Engines that link the server or the agent. All others belong in `tests/blackbox`.

mod api;
mod chaos;
mod node;
mod runtime;
mod servers_gone;
