//! Checks the parts of an HTTP health check, and host names.

use toml::Spanned;

use crate::diagnostic::DiagnosticSink;

/// Bytes of a host name (RFC 1035, section 2.3.4).
const HOST_NAME_MAX: usize = 253;

/// Refuses a text that is not a host name.
pub(crate) fn checked_host_name(sink: &mut DiagnosticSink<'_>, host: Spanned<String>) -> String {
    let is_label = |label: &str| {
        let plain = label.bytes().all(|c| c.is_ascii_alphanumeric() || b"-_".contains(&c));
        plain && (1..=63).contains(&label.len())
    };
    let name = host.get_ref().trim_end_matches('.');
    if name.len() > HOST_NAME_MAX || !name.split('.').all(is_label) {
        sink.error(&host, "this is not a host name")
            .help("write a whole name without a port or wildcard, such as \"shop.example.org\"");
    }
    host.into_inner()
}

/// The longest path of a request, and the longest text that a page must contain.
const PROBE_PATH_MAX: usize = 128;

/// Returns the expected HTTP status, and reports an error unless it is a final one.
pub(crate) fn checked_status(sink: &mut DiagnosticSink<'_>, status: &Spanned<u16>) -> u16 {
    if !(200..=599).contains(status.get_ref()) {
        let wrong = format!("{} is not a final HTTP status", status.get_ref());
        sink.error(status, wrong).help(
            "write the expected status, 200 to 599; without `status`, any status below 400 \
                 is healthy",
        );
    }
    *status.get_ref()
}

/// Returns the text that a page must contain, and reports an error if it is empty or too long.
pub(crate) fn checked_body(sink: &mut DiagnosticSink<'_>, body: Spanned<String>) -> String {
    if !(1..=PROBE_PATH_MAX).contains(&body.get_ref().len()) {
        sink.error(&body, "this is not a valid search text")
            .because("the health check searches the first 256K of the page")
            .help(format!("write 1 to {PROBE_PATH_MAX} bytes of the page as it is sent"));
    }
    body.into_inner()
}

/// Returns the path to request, and reports an error if it is invalid.
pub(crate) fn checked_path(sink: &mut DiagnosticSink<'_>, path: Spanned<String>) -> String {
    let plain = path.get_ref().bytes().all(|c| c.is_ascii_graphic());
    if !path.get_ref().starts_with('/') || !plain || path.get_ref().len() > PROBE_PATH_MAX {
        let item = sink.error(&path, "this is not the path of an HTTP request").help(format!(
            "write up to {PROBE_PATH_MAX} printable characters beginning with a slash: \"/health\""
        ));
        let fixable = plain && !path.get_ref().is_empty() && path.get_ref().len() < PROBE_PATH_MAX;
        if fixable {
            item.fix(format!("\"/{}\"", path.get_ref().trim_start_matches('/')));
        }
    }
    path.into_inner()
}
