//! Promise: a sampled request gets one span from the gateway, and its trace goes on through the services behind it.
//!
//! `polyglot` runs the whole product, with an OTLP receiver. The proxy alone is tested in the program `cluster`.

mod polyglot;
