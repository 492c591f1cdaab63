//! The rules of deploying from Git: sources, and the previews of their pull requests.

pub mod previews;
pub mod sources;
pub mod stopped;
