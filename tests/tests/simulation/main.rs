//! The tests that start no server and open no socket: simulated clusters, scenarios, fuzzing, and Compose keys.

mod causes_sim;
mod commands_sim;
mod commits_sim;
mod copies_sim;
mod council_sim;
mod data_sim;
mod errors_sim;
mod features_sim;
mod fuzz;
mod hints;
mod isolation;
mod jobs_sim;
mod keys;
mod limits;
mod manifests;
mod migrations;
mod odd_reports;
mod persistent_maps;
mod plan_is_apply;
mod previews;
mod priorities_sim;
mod scaling_sim;
mod scenarios;
mod sim;
