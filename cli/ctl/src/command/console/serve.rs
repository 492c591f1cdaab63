//! Listens on loopback for the console, prints its one-time links, and opens a browser.

use std::convert::Infallible;
use std::io::{self, Write};
use std::net::Ipv4Addr;
use std::path::Path;
use std::process::Stdio;
use std::sync::Arc;
use std::time::Duration;

use hyper::server::conn::http1;
use hyper_util::rt::{TokioIo, TokioTimer};
use proto::v1;
use tempfile::NamedTempFile;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::mpsc;
use tokio::task::JoinSet;

use super::proxy::Proxy;
use super::sessions::CODE_VALID_MS;
use crate::args::ConsoleArgs;
use crate::client::Client;
use crate::client::rest::RestConnection;
use crate::exit::Failure;
use crate::output::style::{DIM, paint};
use crate::platform::environment::{connect_to_server, file_opener};
use crate::session::Session;
use crate::time::{age, now_ms};
use crate::tty::EndSignals;

/// Further clients wait in the listen queue.
const CONNECTIONS_MAX: usize = 128;
/// A dev cluster that is away at two looks has been stopped, not restarted.
const LOOK_EVERY: Duration = Duration::from_secs(5);
/// A browser that is a snap, like Ubuntu's Firefox, has its own `/tmp`, and reads only files in the home directory
/// that are not hidden.
const SNAP_PROGRAMS: [&str; 2] = ["/snap/bin", "/var/lib/snapd/snap/bin"];

pub async fn run(session: &mut Session, args: &ConsoleArgs) -> Result<(), Failure> {
    let (client, port) = (session.client().await?, args.port.unwrap_or(0));
    let caller = client.call(v1::GetCallerRequest {}).await?;
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, port)).await.map_err(|error| {
        Failure::refused(format!("cannot listen on 127.0.0.1:{port}: {error}")).hint("omit --port to use any free port")
    })?;
    let (address, proxy) =
        (listener.local_addr()?, Arc::new(Proxy::new(RestConnection::new(client.clone()), &session.ctl().to_string())));
    let new_link = || proxy.sessions().new_code(now_ms()).map(|code| format!("http://{address}/#code={code}"));
    let (mut signals, mut lines, mut connections) = (EndSignals::catch()?, lines_of_input(), JoinSet::new());
    session.terminal.line(&new_link()?)?;
    let (who, valid) = (caller.who, age(CODE_VALID_MS));
    let note = format!(
        "The link signs you in as {who}. It can be used once and expires in {valid}. Press Enter \
             for a new link, or Ctrl-C to stop the console."
    );
    session.terminal.say(&paint(DIM, &note));
    let _page = if args.no_open { None } else { open_browser(&new_link()?) };
    let mut stopped = Box::pin(dev_cluster_stopped(&client));
    loop {
        tokio::select! {
            accepted = listener.accept(), if connections.len() < CONNECTIONS_MAX => {
                let (socket, _) = accepted.map_err(|e| Failure::refused(format!("cannot accept a connection: {e}")))?;
                connections.spawn(serve(Arc::clone(&proxy), socket));
            }
            Some(_) = connections.join_next() => {}
            Some(()) = lines.recv() => session.terminal.line(&new_link()?)?,
            () = &mut stopped => return Err(Failure::refused("the dev cluster has stopped")),
            _ = signals.next() => return Ok(()),
        }
    }
}

async fn serve(proxy: Arc<Proxy>, socket: TcpStream) {
    let _ = socket.set_nodelay(true);
    let service = hyper::service::service_fn(|request| async { Ok::<_, Infallible>(proxy.answer(request).await) });
    // The page reports a broken connection itself.
    let _ = http1::Builder::new().timer(TokioTimer::new()).serve_connection(TokioIo::new(socket), service).await;
}

fn lines_of_input() -> mpsc::Receiver<()> {
    let (sender, lines) = mpsc::channel(1);
    std::thread::spawn(move || {
        while crate::platform::terminal::is_in_background() {
            std::thread::sleep(Duration::from_secs(1));
        }
        io::stdin().lines().map_while(Result::ok).try_for_each(|_| sender.blocking_send(()))
    });
    lines
}

/// Opens a private file that redirects to the link: as an argument, other users could read the link in `ps`.
fn open_browser(link: &str) -> Option<NamedTempFile> {
    let mut opener = tokio::process::Command::new(file_opener()?);
    let has_snaps = SNAP_PROGRAMS.iter().any(|dir| Path::new(dir).is_dir());
    let mut page = new_page(std::env::home_dir().filter(|_| has_snaps).as_deref())?;
    write!(page, "<!doctype html><meta http-equiv=\"refresh\" content=\"0;url={link}\"><title>Wherry</title>").ok()?;
    // Ctrl-C must not reach a browser that this has started.
    #[cfg(unix)]
    opener.process_group(0);
    opener.arg(page.path()).stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null()).spawn().ok()?;
    Some(page)
}

/// In `preferred` if that can be written to, and otherwise among the temporary files.
fn new_page(preferred: Option<&Path>) -> Option<NamedTempFile> {
    let create = |dir: &Path| tempfile::Builder::new().prefix("wherry-console-").suffix(".html").tempfile_in(dir).ok();
    preferred.and_then(create).or_else(|| create(&std::env::temp_dir()))
}

/// Never returns for another kind of cluster, but learns its servers, so that the console outlives the first of them.
async fn dev_cluster_stopped(client: &Client) {
    if let Some(socket) = client.socket()
        && client.version().await.is_ok_and(|version| version.dev)
    {
        let mut misses = 0;
        while misses < 2 {
            tokio::time::sleep(LOOK_EVERY).await;
            misses = if connect_to_server(socket).await.is_ok() { 0 } else { misses + 1 };
        }
        return;
    }
    let _ = client.snapshot("", 0).await;
    std::future::pending().await
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_page_is_where_a_snap_can_read_it() {
        let home = tempfile::tempdir().expect("a directory");
        let page = new_page(Some(home.path())).expect("a page");
        assert!(page.path().strip_prefix(home.path()).is_ok_and(|name| !name.to_string_lossy().starts_with('.')));
        assert!(new_page(Some(&home.path().join("absent"))).is_some());
    }
}
