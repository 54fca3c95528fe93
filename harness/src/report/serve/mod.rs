//! `temblor serve`: the runs and campaigns of a results folder in a browser, on this machine alone.
//!
//! ```text
//! /                       campaigns and runs, filtered by algorithm, fault, verdict and seed
//! /run/RUN                the page of a run, made when it is asked for
//! /compare?a=RUN&b=RUN    two runs side by side
//! /zip/RUN                a run as one file, which check, explain and replay take
//! /files/PATH             what is in the folder, as it is
//! ```
//!
//! The server never changes a file. It listens on 127.0.0.1, and only answers requests for its own name (a page
//! elsewhere could point its own name here: DNS rebinding) and from its own origin. No path leads out of the folder,
//! neither by `..` nor by a link. A run may come from a stranger, so runs with pipes or links to other places are not
//! shown. Clients that don't read their replies don't block others.

mod compare;
mod connections;
pub(crate) mod listing;
pub(crate) mod paths;

use std::io::ErrorKind;
use std::net::TcpListener;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, anyhow};
use hyper::header::{self, HeaderName, HeaderValue};
use hyper::http::request::Parts;
use hyper::{Method, Response, StatusCode};

use crate::host::files::{open_regular, open_within};
use crate::report::html::{policy, run};
use crate::store::export;
use connections::{Reply, ReplyBody};
use paths::{Query, below, is_shown};

const HTML: &str = "text/html; charset=utf-8";
const TEXT: &str = "text/plain; charset=utf-8";

/// A server with its port.
pub(crate) struct Site {
    listener: TcpListener,
    pages: Pages,
}

/// The folder that is served, and the port that requests must name.
#[derive(Clone)]
struct Pages {
    root: PathBuf,
    port: u16,
}

/// The reason why a request is refused.
#[derive(Debug)]
enum Refusal {
    /// The page does not exist.
    NotFound,
    /// The client has no permission.
    Forbidden(String),
    /// The method would change something.
    Method,
    /// Reading failed.
    ReadFailed(anyhow::Error),
}

impl From<anyhow::Error> for Refusal {
    fn from(error: anyhow::Error) -> Self {
        Refusal::ReadFailed(error)
    }
}

impl Site {
    /// Opens a port on 127.0.0.1 for the runs in `root`; 0 picks a free one.
    ///
    /// # Errors
    /// There is no such folder, or the port is taken.
    pub(crate) fn open(root: &Path, port: u16) -> Result<Self> {
        let root = root.canonicalize().with_context(|| format!("failed to open {}", root.display()))?;
        let listener = TcpListener::bind(("127.0.0.1", port))
            .map_err(|error| anyhow!("failed to listen on 127.0.0.1:{port}: {error}; --port 0 picks a free port"))?;
        connections::prepare(&listener).context("failed to set a timeout")?;
        let port = listener.local_addr().context("failed to find the port")?.port();
        Ok(Self { listener, pages: Pages { root, port } })
    }

    /// The server's URL.
    pub(crate) fn url(&self) -> String {
        format!("http://127.0.0.1:{}/", self.pages.port)
    }

    /// Serves requests, several at a time. It returns only if the system has no resources for another connection.
    pub(crate) fn answer_all(&self) {
        let pages = self.pages.clone();
        let Err(_exhausted) =
            connections::serve(&self.listener, move |request| pages.reply(request).unwrap_or_else(refused));
    }
}

impl Pages {
    fn reply(&self, request: &Parts) -> Result<Reply, Refusal> {
        self.admit(request)?;
        let query = Query::parse(request.uri.query().unwrap_or_default());
        let path = paths::decoded(request.uri.path()).ok_or(Refusal::NotFound)?;
        let path = path.trim_start_matches('/');
        let (route, rest) = path.split_once('/').unwrap_or((path, ""));
        match route {
            "" => Ok(html(listing::page(&self.root, &query))),
            "run" => Ok(html(self.run(rest)?)),
            "compare" => {
                let run = |key: &str| self.folder(query.get(key).ok_or(Refusal::NotFound)?);
                let a = run("a")?;
                let b = run("b")?;
                Ok(html(compare::page(&self.root, &a, &b)?))
            }
            "zip" => self.zip(rest),
            "files" => self.file(rest),
            // Browsers request it automatically.
            "favicon.ico" => Ok(reply(StatusCode::NO_CONTENT, TEXT, ReplyBody::text(String::new()))),
            _ => Err(Refusal::NotFound),
        }
    }

    /// Only requests for the server's own name and from its own pages get a reply.
    fn admit(&self, request: &Parts) -> Result<(), Refusal> {
        if !matches!(request.method, Method::GET | Method::HEAD) {
            return Err(Refusal::Method);
        }
        let header = |name: &'static str| {
            // A value that is not ASCII stays in the list, and matches no name.
            request.headers.get_all(name).iter().map(|value| value.to_str().unwrap_or_default()).collect::<Vec<_>>()
        };

        let own_hosts = [format!("127.0.0.1:{}", self.port), format!("localhost:{}", self.port)];
        match header("Host").as_slice() {
            [host]
                if own_hosts.iter().any(|name| name == host)
                    && request.uri.authority().is_none_or(|named| named == host) => {}
            _ => return Err(Refusal::Forbidden("the Host header does not match this server".to_owned())),
        }

        let is_foreign = |origin: &&str| !own_hosts.iter().any(|name| **origin == format!("http://{name}"));
        if header("Origin").iter().any(is_foreign) || header("Sec-Fetch-Site").contains(&"cross-site") {
            return Err(Refusal::Forbidden("the Origin header does not match this server".to_owned()));
        }
        Ok(())
    }

    /// A run folder by its path below the root, without links to other places.
    fn folder(&self, path: &str) -> Result<PathBuf, Refusal> {
        let folder = below(&self.root, path).ok_or(Refusal::NotFound)?;
        if !listing::is_run(&folder) {
            return Err(Refusal::NotFound);
        }
        for name in export::NAMES {
            match open_within(&folder, name) {
                Err(error) if error.kind() != ErrorKind::NotFound => {
                    return Err(Refusal::Forbidden(format!("{name} of this run: {error}")));
                }
                _ => {}
            }
        }
        Ok(folder)
    }

    fn run(&self, path: &str) -> Result<String, Refusal> {
        let folder = self.folder(path)?;
        // The page that was written after the run is the same, and immediately available.
        if let Ok(page) = std::fs::read_to_string(folder.join(run::REPORT)) {
            return Ok(page);
        }
        Ok(run::page(&folder)?)
    }

    fn zip(&self, path: &str) -> Result<Reply, Refusal> {
        let folder = self.folder(path)?;
        let mut file = tempfile::tempfile().context("failed to create a temporary file for the archive")?;
        export::zip(&folder, &mut file).context("failed to pack the run")?;
        std::io::Seek::rewind(&mut file).context("failed to read the archive")?;

        let name = folder
            .file_name()
            .unwrap_or_default()
            .to_string_lossy()
            .replace(|c: char| !c.is_ascii_alphanumeric() && c != '-', "-");
        let content = ReplyBody::file(file).context("failed to read the archive")?;
        let mut reply = reply(StatusCode::OK, "application/zip", content);
        set_header(&mut reply, header::CONTENT_DISPOSITION, &format!("attachment; filename=\"{name}.zip\""));
        Ok(reply)
    }

    /// An unchanged file. Browsers never run scripts in it, except in pages that temblor wrote.
    fn file(&self, path: &str) -> Result<Reply, Refusal> {
        let path = below(&self.root, path).filter(|path| path.is_file() && is_shown(path)).ok_or(Refusal::NotFound)?;
        let content_type = match path.extension().and_then(|ending| ending.to_str()) {
            Some("html") => HTML,
            Some("json") => "application/json",
            _ => TEXT,
        };
        let content = open_regular(&path).and_then(ReplyBody::file);
        Ok(reply(StatusCode::OK, content_type, content.with_context(|| format!("failed to open {}", path.display()))?))
    }
}

fn html(page: String) -> Reply {
    reply(StatusCode::OK, HTML, ReplyBody::text(page))
}

fn refused(refusal: Refusal) -> Reply {
    let (status, text) = match refusal {
        Refusal::NotFound => (StatusCode::NOT_FOUND, "There is no such run or file in this directory.\n".to_owned()),
        Refusal::Forbidden(why) => (StatusCode::FORBIDDEN, format!("Refused: {why}.\n")),
        Refusal::Method => {
            (StatusCode::METHOD_NOT_ALLOWED, "This server is read-only and accepts only GET and HEAD.\n".to_owned())
        }
        Refusal::ReadFailed(error) => (StatusCode::INTERNAL_SERVER_ERROR, format!("{error:#}\n")),
    };
    reply(status, TEXT, ReplyBody::text(text))
}

fn reply(status: StatusCode, content_type: &str, content: ReplyBody) -> Reply {
    let mut reply = Response::new(content);
    *reply.status_mut() = status;
    set_header(&mut reply, header::CONTENT_TYPE, content_type);
    // Somebody may have changed a page in the folder, so only the report's own script may run.
    set_header(&mut reply, header::CONTENT_SECURITY_POLICY, &policy());
    set_header(&mut reply, header::X_CONTENT_TYPE_OPTIONS, "nosniff");
    set_header(&mut reply, HeaderName::from_static("cross-origin-resource-policy"), "same-origin");
    set_header(&mut reply, header::REFERRER_POLICY, "no-referrer");
    set_header(&mut reply, header::CACHE_CONTROL, "no-store");
    reply
}

fn set_header(reply: &mut Reply, name: HeaderName, value: &str) {
    reply.headers_mut().insert(name, HeaderValue::from_str(value).expect("a header of this server is ASCII"));
}
