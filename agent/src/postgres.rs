//! Runs SQL in a PostgreSQL container, through one `psql` that stays connected.
//!
//! Statements go to its standard input, so they are in no command line. A session that stays also keeps working when
//! commits that wait have used up all connections.

use futures_util::StreamExt;
use proto::assignment::Assignment;
use proto::v1::ExecAction;
use std::path::Path;
use std::time::Duration;
use tokio::io::AsyncWriteExt;

use crate::runtime::access::{AttachedProcess, ContainerAccess, ProcessOutput};

const ANSWER_WITHIN: Duration = Duration::from_secs(10);
const ANSWER_MAX_BYTES: usize = 1 << 20;
const ERROR_MAX_BYTES: usize = 200;
const FIELD_END: char = '\x1f';
/// The row that ends each answer.
const LAST_ROW: &[u8] = b"\x1e\0";

/// Connects as the official image's entrypoint does. The temporary server of a first start listens on no address.
const CONNECT: &str = r#"[ -s "$PGDATA/postmaster.pid" ] || { echo 'PostgreSQL does not run in $PGDATA' >&2; exit 1; }
{ read -r skip; read -r skip; read -r skip; read -r port; read -r socket; read -r address; } <"$PGDATA/postmaster.pid"
[ -n "$address$1" ] || { echo 'PostgreSQL does not listen on any address' >&2; exit 1; }
[ -z "$POSTGRES_USER_FILE" ] || POSTGRES_USER=$(cat "$POSTGRES_USER_FILE")
[ -z "$POSTGRES_PASSWORD_FILE" ] || POSTGRES_PASSWORD=$(cat "$POSTGRES_PASSWORD_FILE")
unset PGHOSTADDR PGOPTIONS PGSERVICE
export PGUSER="${POSTGRES_USER:-postgres}" PGPASSWORD="$POSTGRES_PASSWORD" PGAPPNAME=wherry
exec psql -XAtqw0 -v ON_ERROR_STOP=1 -v VERBOSITY=terse -F "$2" -h "${socket:-localhost}" -p "$port" -d postgres"#;

/// A session as the superuser. It ends when it is dropped, and with its first error.
#[derive(Debug)]
pub struct Psql(AttachedProcess);

impl Psql {
    pub async fn open(access: &dyn ContainerAccess, container: &str) -> Result<Psql, String> {
        Box::pin(Psql::connect(access, container, "")).await
    }

    pub async fn open_follower(access: &dyn ContainerAccess, container: &str) -> Result<Psql, String> {
        Box::pin(Psql::connect(access, container, "follower")).await
    }

    async fn connect(access: &dyn ContainerAccess, container: &str, kind: &str) -> Result<Psql, String> {
        let command = ["sh", "-c", CONNECT, "sh", kind, &FIELD_END.to_string()].map(str::to_owned).into();
        let process = access.spawn(container, &ExecAction { command, stdin: true, ..ExecAction::default() }).await;
        let mut psql = Psql(process.map_err(|error| error.to_string())?);
        let Err(mut why) = psql.rows(agent_postgres::sql::SESSION).await else { return Ok(psql) };
        access.sealed_values(container).await.map_err(|error| error.to_string())?.hide_in(&mut why);
        Err(why)
    }

    /// The rows of all statements. Each statement must end with `;`.
    pub async fn rows(&mut self, sql: &str) -> Result<Vec<Vec<String>>, String> {
        self.rows_within(sql, ANSWER_WITHIN).await
    }

    pub async fn rows_within(&mut self, sql: &str, limit: Duration) -> Result<Vec<Vec<String>>, String> {
        let late = |_| format!("PostgreSQL did not answer within {} s", limit.as_secs());
        let answer = tokio::time::timeout(limit, self.ask(sql)).await.map_err(late)??;
        let row = |row: &str| row.split(FIELD_END).map(str::to_owned).collect();
        Ok(String::from_utf8_lossy(&answer).split_terminator('\0').map(row).collect())
    }

    /// The first field of the last row.
    pub async fn value(&mut self, sql: &str, limit: Duration) -> Result<String, String> {
        Ok(self.rows_within(sql, limit).await?.pop().and_then(|row| row.into_iter().next()).unwrap_or_default())
    }

    pub async fn json<T: serde::de::DeserializeOwned>(&mut self, sql: &str) -> Result<T, String> {
        let text = self.value(sql, ANSWER_WITHIN).await?;
        serde_json::from_str(&text).map_err(|error| format!("PostgreSQL has sent an invalid answer: {error}"))
    }

    async fn ask(&mut self, sql: &str) -> Result<Vec<u8>, String> {
        // If psql has exited, its output says why.
        let _ = self.0.stdin.write_all(format!("{sql}\nSELECT pg_catalog.chr(30);\n").as_bytes()).await;
        let (mut answer, mut said) = (Vec::new(), Vec::new());
        while !answer.ends_with(LAST_ROW) {
            match self.0.output.next().await {
                _ if answer.len() + said.len() > ANSWER_MAX_BYTES => {
                    return Err("PostgreSQL's answer is too long".into());
                }
                Some(Ok(ProcessOutput::Stdout(bytes))) => answer.extend_from_slice(&bytes),
                Some(Ok(ProcessOutput::Stderr(bytes))) => said.extend_from_slice(&bytes),
                Some(Err(_)) | None => {
                    let said = String::from_utf8_lossy(&said);
                    let why = said.lines().find(|line| !line.trim().is_empty()).unwrap_or("psql has exited");
                    return Err(proto::chain::shorten(why, ERROR_MAX_BYTES));
                }
            }
        }
        answer.truncate(answer.len() - LAST_ROW.len());
        Ok(answer)
    }
}

/// Where a path of the container is in the volume `key`. `None` if it is outside, or on another mount.
pub fn path_in_volume(assignment: &Assignment, key: &str, path: &str) -> Option<String> {
    let mounts = assignment.container.mounts.iter().filter_map(|mount| Some((mount, path_below(&mount.target, path)?)));
    let (nearest, below) = mounts.min_by_key(|(_, below)| below.len())?;
    (nearest.volume() == Some(key)).then_some(below)
}

pub fn path_below(directory: &str, path: &str) -> Option<String> {
    Some(Path::new(path).strip_prefix(directory).ok()?.to_str()?.to_owned())
}
