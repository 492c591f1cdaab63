//! The files under `web/`, compressed at build time. They stay in the program's file until one is asked for.

/// Sent with every file. With Trusted Types, the browser refuses to turn any text into markup.
pub const HEADERS: [(&str, &str); 4] = [
    (
        "content-security-policy",
        "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self'; base-uri 'none'; \
         form-action 'none'; frame-ancestors 'none'; require-trusted-types-for 'script'",
    ),
    ("x-content-type-options", "nosniff"),
    ("referrer-policy", "same-origin"),
    ("cross-origin-opener-policy", "same-origin"),
];

static FILES: &[File] = include!(concat!(env!("OUT_DIR"), "/files.rs"));

#[derive(Debug)]
pub struct File {
    path: &'static str,
    pub media_type: &'static str,
    pub etag: &'static str,
    pub gzip: &'static [u8],
}

/// By the path of a request, such as `/` or `/js/main.js`.
pub fn find(path: &str) -> Option<&'static File> {
    let path = if path == "/" { "index.html" } else { path.strip_prefix('/')? };
    FILES.iter().find(|file| file.path == path)
}
