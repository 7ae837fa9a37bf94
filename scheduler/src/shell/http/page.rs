//! The dashboard: one self-contained file, assembled from `page/`. It reads `/status` and `/load`.

use axum::http::header;
use axum::response::{Html, IntoResponse};

const PAGE: &str = concat!(
    include_str!("page/begin.html"),
    "<style>",
    include_str!("page/style.css"),
    "</style><script type=module>",
    include_str!("page/layout.js"),
    include_str!("page/map.js"),
    include_str!("page/keys.js"),
    include_str!("page/load.js"),
    include_str!("page/chart.js"),
    include_str!("page/axis.js"),
    include_str!("page/heatmap.js"),
    include_str!("page/findings.js"),
    include_str!("page/main.js"),
    "</script>",
);

/// Nothing is loaded from elsewhere, whatever may stand in the names of keys and stores. Only other schedulers are asked, and these may be anywhere.
const POLICY: &str = "default-src 'none'; style-src 'unsafe-inline'; script-src 'unsafe-inline'; img-src data:; connect-src 'self' http: https:";

pub(super) async fn show() -> impl IntoResponse {
    ([(header::CONTENT_SECURITY_POLICY, POLICY), (header::CACHE_CONTROL, "no-cache")], Html(PAGE))
}
