//! Asks a task for the number by which its service is scaled. Errors never quote its answer, which viewers may not see.

use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use http_body_util::{BodyExt, Limited};
use hyper_util::rt::TokioIo;
use proto::spec::ScaleMetric;
use tokio::net::TcpStream;
use tokio_util::task::AbortOnDropHandle;

const ANSWER_WITHIN: Duration = Duration::from_secs(3);
const ANSWER_MAX_BYTES: usize = 1 << 20;

type AnyError = Box<dyn std::error::Error + Send + Sync>;

/// The number in thousandths, or why there is none.
pub(super) async fn read(address: IpAddr, metric: &ScaleMetric) -> Result<u64, String> {
    let value = match tokio::time::timeout(ANSWER_WITHIN, get((address, metric.port).into(), &metric.path)).await {
        Ok(Ok(body)) => parse(&body, metric.name.as_deref()),
        Ok(Err(error)) => Err(error.to_string()),
        Err(_) => Err(format!("no answer within {ANSWER_WITHIN:?}")),
    };
    value.map_err(|why| format!("on port {}: {why}", metric.port))
}

async fn get(address: SocketAddr, path: &str) -> Result<String, AnyError> {
    let stream = TokioIo::new(TcpStream::connect(address).await?);
    let (mut sender, connection) = hyper::client::conn::http1::handshake(stream).await?;
    let _connection = AbortOnDropHandle::new(tokio::spawn(connection));
    let request = hyper::Request::get(path).header("host", address.to_string()).header("user-agent", "wherry-scale");
    let response = sender.send_request(request.body(String::new())?).await?;
    if !response.status().is_success() {
        return Err(format!("the metric endpoint returned {}", response.status()).into());
    }
    let body = Limited::new(response.into_body(), ANSWER_MAX_BYTES).collect().await?;
    Ok(String::from_utf8_lossy(&body.to_bytes()).into_owned())
}

/// With a name, the sum of that metric's series.
fn parse(body: &str, name: Option<&str>) -> Result<u64, String> {
    let number = |text: &str| text.trim().parse::<f64>().ok().filter(|value| value.is_finite() && *value >= 0.0);
    let value = match name {
        None => number(body).ok_or(
            "the response is not a non-negative number. For a Prometheus endpoint, set `name` under `metric` \
                in the Compose file",
        )?,
        Some(name) => {
            let mut values = body.lines().filter_map(|line| value_of(line, name)).peekable();
            values.peek().ok_or_else(|| format!("the response has no metric `{name}`"))?;
            values
                .map(number)
                .sum::<Option<f64>>()
                .ok_or_else(|| format!("the metric `{name}` is not a non-negative number"))?
        }
    };
    Ok((value * 1000.0) as u64)
}

fn value_of<'a>(line: &'a str, name: &str) -> Option<&'a str> {
    let rest = line.strip_prefix(name).filter(|rest| rest.starts_with([' ', '\t', '{']))?;
    rest.rsplit('}').next()?.split_ascii_whitespace().next()
}

#[cfg(test)]
mod tests {
    use super::parse;

    #[test]
    fn a_body_is_one_number_or_has_the_series_of_a_metric() {
        assert_eq!(parse(" 12.5\r\n", None), Ok(12_500));
        let page = "# TYPE jobs gauge\njobs{queue=\"a} 9\"} 3 1700000000\njobs 4e1\njobs_total 1000\n";
        assert_eq!(parse(page, Some("jobs")), Ok(43_000));
    }

    #[test]
    fn anything_else_is_no_load_of_zero() {
        for body in ["", "-1", "NaN", "inf", "{\"length\": 3}", "1 2"] {
            assert!(parse(body, None).is_err(), "{body}");
        }
        for page in ["jobs_total 3", "jobs NaN", "jobs 1\njobs{a=\"b\"} many"] {
            assert!(parse(page, Some("jobs")).is_err(), "{page}");
        }
    }
}
