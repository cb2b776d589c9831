//! The HTTP routes of the pages, and their security headers.

use std::future::ready;
use std::sync::Arc;

use axum::Router;
use axum::extract::{Request, State};
use axum::http::{HeaderMap, Method, StatusCode, Uri, header};
use axum::response::{IntoResponse, Response};
use axum::routing::get;
use tower::ServiceExt as _;

use crate::Console;
use crate::files::{not_found, relayed_asset};

/// The screens of the staff console. The page itself interprets the rest of the path.
const SCREENS: [&str; 19] = [
    "sign-in",
    "setup",
    "welcome",
    "inbox",
    "team",
    "customers",
    "knowledge",
    "surveys",
    "search",
    "wallboard",
    "reports",
    "measures",
    "forecast",
    "schedule",
    "quality",
    "coaching",
    "incidents",
    "cluster",
    "settings",
];

/// Adds the pages and their assets to the routes of the API port.
///
/// The layers that `router` already has do not apply to them. They therefore need no credential, do
/// not count against rate limits, and add no work to an RPC.
pub fn add_routes(router: Router, console: &Arc<Console>) -> Router {
    let serve = |respond: fn(&Console, &Request) -> Response| {
        let console = console.clone();
        get(move |request: Request| ready(respond(&console, &request)))
    };
    let (api, pages) = (router.clone(), console.clone());
    let mut router = router
        .fallback(move |request: Request| unknown_path(api.clone(), pages.clone(), request))
        .route("/", serve(home))
        .route("/assets/{*path}", get(asset).with_state(console.clone()))
        .route("/confirm-email", serve(confirm_email_page))
        .route("/favicon.ico", serve(favicon))
        .route("/mail-frame", serve(mail_frame))
        .route("/mail-frame/remote-images", serve(mail_frame_with_remote_images))
        .route("/manifest.json", serve(manifest))
        .route("/resume", serve(resume_page))
        .route("/service-worker.js", serve(service_worker))
        .route("/status", serve(status_page))
        .route("/survey", serve(survey_page))
        .route("/widget", serve(widget_page))
        .route("/widget/preview", serve(widget_preview))
        .route("/widget.js", serve(widget_loader));
    for screen in SCREENS {
        for rest in ["", "/", "/{*rest}"] {
            router = router.route(&format!("/{screen}{rest}"), serve(staff_page));
        }
    }
    router
}

/// Leaves a path without a route to the API. If that does not know it either, a browser gets a page
/// instead of the error for programs.
async fn unknown_path(api: Router, console: Arc<Console>, request: Request) -> Response {
    let accepted = request.headers().get(header::ACCEPT).and_then(|value| value.to_str().ok());
    let wants_page = request.method() == Method::GET
        && accepted.is_some_and(|media_types| media_types.contains("text/html"));
    let Ok(response) = api.oneshot(request).await;
    if !wants_page || response.status() != StatusCode::NOT_FOUND {
        return response;
    }

    // Without the browser's headers, the body is never left out as unmodified.
    let unconditional = Request::new(axum::body::Body::empty());
    (StatusCode::NOT_FOUND, page(&console, "not-found.html", None, &unconditional)).into_response()
}

fn home(console: &Console, request: &Request) -> Response {
    if console.node.dev_credentials {
        page(console, "demo.html", None, request)
    } else {
        kit::Redirect::to_path("/sign-in").into_response()
    }
}

async fn asset(State(console): State<Arc<Console>>, uri: Uri, headers: HeaderMap) -> Response {
    let path = uri.path().strip_prefix("/assets/").unwrap_or_default();
    if console.files.is_of_other_version(path) {
        let fetched = console.fetch_asset(path).await;
        let response = fetched.and_then(|bytes| relayed_asset(path, bytes, &headers));
        return response.unwrap_or_else(not_found);
    }
    // The help center's pages come from another service. Each of them loads this file.
    if path == "theme.css" {
        console.files.reload();
    }
    console.files.asset(path, &headers)
}

fn favicon(console: &Console, request: &Request) -> Response {
    console.files.asset("favicon.svg", request.headers())
}

fn manifest(console: &Console, request: &Request) -> Response {
    console.files.asset("app/manifest.json", request.headers())
}

/// Returns the service worker from the root, because its path limits the pages that it can open.
fn service_worker(console: &Console, request: &Request) -> Response {
    console.files.asset("app/service-worker.js", request.headers())
}

fn staff_page(console: &Console, request: &Request) -> Response {
    let screen = match request.uri().path().split('/').nth(1).unwrap_or_default() {
        "sign-in" => "inbox",
        screen => screen,
    };
    let later = ["components/text/rich-text.js", &format!("{screen}/index.js")];
    preloading_page(console, "console.html", &later, None, request)
}

fn resume_page(console: &Console, request: &Request) -> Response {
    page(console, "resume.html", None, request)
}

fn confirm_email_page(console: &Console, request: &Request) -> Response {
    page(console, "confirm-email.html", None, request)
}

fn survey_page(console: &Console, request: &Request) -> Response {
    page(console, "survey.html", None, request)
}

fn status_page(console: &Console, request: &Request) -> Response {
    page(console, "status.html", None, request)
}

fn mail_frame(console: &Console, request: &Request) -> Response {
    sandboxed_frame(console, "data: blob:", request)
}

fn mail_frame_with_remote_images(console: &Console, request: &Request) -> Response {
    sandboxed_frame(console, "data: blob: https: http:", request)
}

/// Returns the empty page into which the inbox puts a mail. Unlike the other pages, it allows
/// inline styles. It runs no script, and loads nothing except images from `image_sources`.
fn sandboxed_frame(console: &Console, image_sources: &str, request: &Request) -> Response {
    let policy = format!(
        "default-src 'none'; style-src 'unsafe-inline'; img-src {image_sources}; \
         base-uri 'none'; form-action 'none'; \
         sandbox allow-same-origin allow-popups allow-popups-to-escape-sandbox; \
         frame-ancestors 'self'"
    );
    let headers = [
        (header::CONTENT_SECURITY_POLICY, policy),
        (header::REFERRER_POLICY, "no-referrer".to_owned()),
        // After a failover, the node that served the console is gone. The query has its version.
        (header::CACHE_CONTROL, "max-age=31536000".to_owned()),
    ];
    let file = console.files.page("mail-frame.html", &[], request.headers());
    (headers, file).into_response()
}

fn widget_loader(console: &Console, request: &Request) -> Response {
    let headers =
        [("access-control-allow-origin", "*"), ("cross-origin-resource-policy", "cross-origin")];
    console.files.reload();
    let loader = console.files.asset("widget/loader.js", request.headers());
    (headers, loader).into_response()
}

/// Returns the page that shows unsaved settings. Only the cluster's own pages may frame it.
fn widget_preview(console: &Console, request: &Request) -> Response {
    page(console, "widget-preview.html", Some(Vec::new()), request)
}

fn widget_page(console: &Console, request: &Request) -> Response {
    let query = request.uri().query().unwrap_or_default();
    let parameters = url::form_urlencoded::parse(query.as_bytes());
    let mut accounts = parameters.filter(|(name, _)| name == "account");
    // With two accounts, the page might show the one whose origins were not checked.
    let (Some((_, account)), None) = (accounts.next(), accounts.next()) else {
        return not_found();
    };
    match console.widgets.allowed_origins(&account) {
        Some(embedders) => page(console, "widget.html", Some(embedders), request),
        None => not_found(),
    }
}

/// Returns an HTML file. With `embedders`, those origins and the cluster's own may frame it.
/// Otherwise no page may.
fn page(
    console: &Console,
    path: &str,
    embedders: Option<Vec<String>>,
    request: &Request,
) -> Response {
    preloading_page(console, path, &[], embedders, request)
}

/// Like [`page`], and also preloads `later`, the modules that the page's script imports on demand.
fn preloading_page(
    console: &Console,
    path: &str,
    later: &[&str],
    embedders: Option<Vec<String>>,
    request: &Request,
) -> Response {
    console.files.reload();
    let own = Vec::from_iter(console.own_origins()).join(" ");
    let sites = console.context.addresses().failover_sources();
    let ancestors = match &embedders {
        Some(embedders) => format!("'self' {own} {}", embedders.join(" ")),
        None => "'none'".to_owned(),
    };
    // An embedded page saves files through a frame. See `saveFile`.
    let blob = if embedders.is_some() { " blob:" } else { "" };
    let policy = format!(
        "default-src 'none'; script-src 'self'; worker-src 'self'; style-src 'self'; \
         img-src 'self' data: blob: {own}; connect-src 'self' {sites}; frame-src 'self'{blob} {sites}; \
         media-src 'self' blob: {own}; manifest-src 'self'; base-uri 'none'; \
         form-action 'self'; require-trusted-types-for 'script'; frame-ancestors {}",
        ancestors.trim_end()
    );
    let headers = [
        (header::CONTENT_SECURITY_POLICY, policy),
        (header::REFERRER_POLICY, "strict-origin".to_owned()),
    ];
    let framing = (embedders.is_none()).then_some([(header::X_FRAME_OPTIONS, "DENY")]);
    let file = console.files.page(path, later, request.headers());
    (headers, framing, file).into_response()
}
