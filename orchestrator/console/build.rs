//! Compresses the files under `web/`, and lists them for `src/files.rs`.

use std::hash::{DefaultHasher, Hasher};
use std::io::Write;
use std::path::PathBuf;

fn main() -> Result<(), Box<dyn std::error::Error>> {
    println!("cargo:rerun-if-changed=web");
    let (mut pending, mut entries) = (vec![PathBuf::from("web")], Vec::new());
    while let Some(path) = pending.pop() {
        if path.is_dir() {
            path.read_dir()?.try_for_each(|entry| entry.map(|entry| pending.push(entry.path())))?;
        }
        let media_type = match path.extension().and_then(|extension| extension.to_str()) {
            Some("html") => "text/html; charset=utf-8",
            Some("css") => "text/css; charset=utf-8",
            Some("js") => "text/javascript; charset=utf-8",
            Some("svg") => "image/svg+xml",
            _ => continue,
        };
        let mut encoder = flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::best());
        encoder.write_all(&std::fs::read(&path)?)?;
        let (gzip, mut hasher) = (encoder.finish()?, DefaultHasher::new());
        hasher.write(&gzip);
        let (path, etag) = (path.strip_prefix("web")?, format!("\"{:016x}\"", hasher.finish()));
        let gzip = gzip.escape_ascii();
        entries
            .push(format!("File {{ path: {path:?}, media_type: {media_type:?}, etag: {etag:?}, gzip: b\"{gzip}\" }}"));
    }
    entries.sort();
    Ok(std::fs::write(
        PathBuf::from(std::env::var("OUT_DIR")?).join("files.rs"),
        format!("&[{}]", entries.join(",\n")),
    )?)
}
