//! Tells the leader how the gateway has answered each route's requests. It sends nothing while there are none.

use proto::load::{LoadReport, RouteResponses};
use tokio::sync::mpsc;

use crate::history::NodeHistory;

/// Keeps a message at about 1 MiB.
const ROUTES_PER_REPORT: usize = 500;

pub async fn report(history: NodeHistory, reports: mpsc::Sender<LoadReport>) {
    let mut windows = history.traffic_windows();
    loop {
        // `history` keeps the channel open, so an error only says that windows were skipped.
        let Ok(window) = windows.recv().await else { continue };
        let mut all =
            window.routes.iter().map(|((key, route), own)| RouteResponses::of(key.clone(), route.clone(), own));
        while all.len() > 0 {
            let routes = all.by_ref().take(ROUTES_PER_REPORT).collect();
            let _ = reports.try_send(LoadReport { routes, ..LoadReport::default() });
        }
    }
}
