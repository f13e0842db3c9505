//! Recognizes requests that a page of another site has caused. The browser adds cookies, remembered passwords and
//! certificates to them without the knowledge of its user.

use hyper::{HeaderMap, Method};

/// Whether a page of another site, and of none in `trusted`, has sent the request. Following a link does not count.
pub(super) fn is_from_another_site(method: &Method, headers: &HeaderMap, trusted: &[String]) -> bool {
    let text = |name: &str| headers.get(name).map(|value| value.to_str().unwrap_or("?"));
    let origin = text("origin");
    if origin.is_some_and(|origin| trusted.iter().any(|trusted| trusted.eq_ignore_ascii_case(origin))) {
        return false;
    }
    if let Some(from) = text("sec-fetch-site") {
        let is_link = method.is_safe() && text("sec-fetch-mode") == Some("navigate");
        return !is_link && !matches!(from, "same-origin" | "none");
    }
    // Older browsers, those on plain HTTP, and WebSockets. A proxy may pass the name of the node in a header of its own.
    let Some(origin) = origin else { return false };
    let Some((_, own)) = origin.split_once("://") else { return true };
    let is_own = |host: &str| without_usual_port(host).eq_ignore_ascii_case(without_usual_port(own));
    ![text("host"), text("x-forwarded-host")].into_iter().flatten().any(is_own)
}

/// Whether `text` has the form in which browsers send an origin. For a page from a file it is `file://` or `null`.
pub(super) fn is_origin(text: &str) -> bool {
    matches!(text, "file://" | "null")
        || text
            .split_once("://")
            .is_some_and(|(scheme, host)| !scheme.is_empty() && !host.is_empty() && !host.contains('/'))
}

fn without_usual_port(host: &str) -> &str {
    host.strip_suffix(":80").or(host.strip_suffix(":443")).unwrap_or(host)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pages_of_other_sites_are_recognized() {
        let check = |method: Method, headers: &[(&'static str, &str)], expected: bool| {
            let all = [("host", "node:8080")].iter().chain(headers);
            let mut map = HeaderMap::new();
            all.for_each(|(name, value)| drop(map.insert(*name, value.parse().unwrap())));
            assert_eq!(is_from_another_site(&method, &map, &["https://hmi.example".into()]), expected, "{headers:?}");
        };
        check(Method::POST, &[], false);
        check(Method::POST, &[("origin", "http://node:8080")], false);
        check(Method::GET, &[("origin", "https://NODE:443"), ("host", "node")], false);
        check(Method::POST, &[("origin", "https://plant.example"), ("x-forwarded-host", "plant.example")], false);
        check(Method::POST, &[("origin", "https://plant.example"), ("sec-fetch-site", "same-origin")], false);
        check(Method::POST, &[("origin", "https://hmi.example"), ("sec-fetch-site", "cross-site")], false);
        check(Method::GET, &[("sec-fetch-site", "cross-site"), ("sec-fetch-mode", "navigate")], false);
        check(Method::POST, &[("sec-fetch-site", "cross-site"), ("sec-fetch-mode", "navigate")], true);
        check(Method::GET, &[("sec-fetch-site", "same-site"), ("sec-fetch-mode", "no-cors")], true);
        check(Method::POST, &[("origin", "http://node:3000")], true);
        check(Method::POST, &[("origin", "null")], true);
    }
}
