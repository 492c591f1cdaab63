//! Answers the browser: signs it in, and passes its calls on with ctl's identity. The page's files come from the server,
//! too, so they always fit its API.

use std::sync::MutexGuard;
use std::time::Duration;

use http_body_util::{BodyExt, Limited};
use hyper::body::Incoming;
use hyper::header::{AUTHORIZATION, CONTENT_TYPE, HOST, HeaderName, HeaderValue, ORIGIN};
use hyper::{HeaderMap, Method, Request, Response, StatusCode};
use proto::gateway::CONSOLE_PATH;
use proto::sync::Mutex;
use serde_json::{Value, json};
use tonic::Code;
use tonic::body::Body;

use super::sessions::Sessions;
use crate::client::rest::RestConnection;
use crate::time::now_ms;

const SIGN_IN_MAX_BYTES: usize = 1 << 10;
const SIGN_IN_WITHIN: Duration = Duration::from_secs(5);
/// The only headers of a request that reach the server.
const PASSED_ON: [&str; 2] = ["if-none-match", proto::STALE];

pub struct Proxy {
    server: RestConnection,
    /// Such as `ctl --context staging`, so that the commands on the page reach this cluster.
    ctl: Option<HeaderValue>,
    sessions: Mutex<Sessions>,
}

impl Proxy {
    pub fn new(server: RestConnection, ctl: &str) -> Proxy {
        Proxy { server, ctl: ctl.parse().ok(), sessions: Mutex::default() }
    }

    pub fn sessions(&self) -> MutexGuard<'_, Sessions> {
        self.sessions.lock()
    }

    pub async fn answer(&self, request: Request<Incoming>) -> Response<Body> {
        if !is_own_page(request.headers()) {
            return error(
                StatusCode::FORBIDDEN,
                Code::PermissionDenied,
                "the console cannot be used from this address; open the link that `ctl console` has printed",
            );
        }
        let shown = request.headers().get(AUTHORIZATION).and_then(|value| value.to_str().ok()?.strip_prefix("Bearer "));
        match (request.uri().path(), shown.filter(|token| self.sessions().has(token))) {
            (path, _) if !path.starts_with("/v1/") && matches!(*request.method(), Method::GET | Method::HEAD) => {
                self.pass_on(CONSOLE_PATH, request).await
            }
            ("/v1/Console/BeginSignIn", _) => {
                ok(&json!({"provider_url": "", "state": "", "verifier": "", "local": true}))
            }
            ("/v1/Console/SignIn", _) => match self.sign_in(request.into_body()).await {
                Some(token) => ok(&json!({"token": token, "expires_at_unix_ms": "0"})),
                None => error(
                    StatusCode::CONFLICT,
                    Code::FailedPrecondition,
                    "this link has already been used, or has expired. For a new link, press Enter in the \
                     terminal that runs `ctl console`",
                ),
            },
            (_, None) => {
                error(StatusCode::UNAUTHORIZED, Code::Unauthenticated, "sign in with a link from `ctl console`")
            }
            ("/v1/Console/SignOut", Some(token)) => {
                self.sessions().sign_out(token);
                ok(&json!({"changed": true}))
            }
            (_, Some(_)) => {
                let mut response = self.pass_on("", request).await;
                response.headers_mut().extend(self.ctl.clone().map(|ctl| (HeaderName::from_static("wherry-ctl"), ctl)));
                response
            }
        }
    }

    async fn sign_in(&self, body: Incoming) -> Option<String> {
        let whole =
            tokio::time::timeout(SIGN_IN_WITHIN, Limited::new(body, SIGN_IN_MAX_BYTES).collect()).await.ok()?.ok()?;
        let request: Value = serde_json::from_slice(&whole.to_bytes()).ok()?;
        self.sessions().sign_in(request["code"].as_str()?, now_ms())
    }

    async fn pass_on(&self, prefix: &str, request: Request<Incoming>) -> Response<Body> {
        let (head, body) = request.into_parts();
        let path = head.uri.path_and_query().map_or("/", |whole| whole.as_str());
        let mut request = Request::builder().method(head.method).uri(format!("{prefix}{path}"));
        for (name, value) in head.headers.iter().filter(|(name, _)| PASSED_ON.contains(&name.as_str())) {
            request = request.header(name, value);
        }
        let Ok(request) = request.body(Body::new(body)) else {
            return error(StatusCode::BAD_REQUEST, Code::InvalidArgument, "the request has an invalid URL path");
        };
        match self.server.send(request).await {
            // It is ctl that was refused, so another link would not help.
            Ok(response) if response.status() == StatusCode::UNAUTHORIZED => error(
                StatusCode::FORBIDDEN,
                Code::PermissionDenied,
                "the server rejected ctl's credentials; run `ctl ps` to see why",
            ),
            Ok(response) => response,
            Err(why) => error(StatusCode::SERVICE_UNAVAILABLE, Code::Unavailable, &why),
        }
    }
}

/// Refuses other sites, also those whose name points to loopback. Any port will do: a tunnel may have changed it.
fn is_own_page(headers: &HeaderMap) -> bool {
    let host = headers.get(HOST).and_then(|value| value.to_str().ok()).unwrap_or_default();
    matches!(host.split(':').next(), Some("127.0.0.1" | "localhost"))
        && headers.get(ORIGIN).is_none_or(|origin| *origin == format!("http://{host}"))
}

fn ok(json: &Value) -> Response<Body> {
    let mut response = Response::new(Body::new(json.to_string()));
    response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static("application/json"));
    response
}

/// In the form of the API's errors.
fn error(status: StatusCode, code: Code, message: &str) -> Response<Body> {
    let mut response = ok(&json!({"code": code as i32, "message": message}));
    *response.status_mut() = status;
    response
}
