//! Promise: a provider's snapshot, a clone or a wrong clock is noticed and named, and costs no container and no data.

mod clocks;
mod clones;
mod hints;
mod nodes;
mod server_clones;
mod servers;
