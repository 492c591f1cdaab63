//! Tests that apply commands, and then look both at State and at its explanation.

mod exports;
mod gateway_ports;
mod sources;
mod tokens;
mod warnings;
mod zone;
