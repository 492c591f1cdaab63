//! The rules of how services are reached: networks, routes, certificates and the delegated DNS zone.

pub mod certificates;
pub mod networks;
pub mod preview_routes;
pub mod routes;
pub mod zone;
