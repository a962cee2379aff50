//! The web page: static files without data. The browser asks for a token and fetches the rest.

use std::sync::Arc;

use axum::Router;
use axum::http::header;
use axum::routing::get;

use crate::app::App;

macro_rules! scripts {
    ($($name:literal),+) => { [$((concat!("/", $name, ".js"), include_str!(concat!("../page/", $name, ".js")))),+] };
}

pub(crate) fn routes() -> Router<Arc<App>> {
    let scripts = scripts!(
        "balancers",
        "client",
        "cluster",
        "dialog",
        "disks",
        "dom",
        "events",
        "lanes",
        "language",
        "marks",
        "matrix",
        "page",
        "pair",
        "parts",
        "prediction",
        "summary",
        "volumes",
        "words"
    );
    let scripts = scripts.map(|(path, text)| (path, "text/javascript; charset=utf-8", text));
    let others = [
        ("/", "text/html; charset=utf-8", include_str!("../page/index.html")),
        ("/page.css", "text/css; charset=utf-8", include_str!("../page/page.css")),
    ];
    scripts.into_iter().chain(others).fold(Router::new(), |router, (path, kind, text)| {
        router.route(path, get(async move || ([(header::CONTENT_TYPE, kind)], text)))
    })
}
