//! No route ignores `site` or `tenant`.

use serde_json::Value;

use super::open;
use crate::{Access, HttpSettings, openapi, routes, scope::applies_to};

#[tokio::test]
async fn a_route_refuses_the_site_and_the_tenant_unless_its_description_has_them() {
    let server = open(HttpSettings::default()).await;
    let document = openapi::document();
    let mut refusals = 0;
    for route in routes::routes().iter().filter(|route| applies_to(route.path) && route.access != Access::Open) {
        let described = document["paths"][route.path][route.method]["parameters"].as_array();
        let in_query = Vec::from_iter(described.into_iter().flatten().filter(|parameter| parameter["in"] == "query"));
        let path = route.path.replace("{number}", "1").replace(['{', '}'], "");
        for (name, value) in [("site", "forge"), ("tenant", "acme")] {
            let method = route.method.to_uppercase();
            let target = format!("{path}?{name}={value}");
            let answer = server.send(&method, &target, "authorization: Bearer ada\r\n", b"").await;
            let hint = serde_json::from_str::<Value>(&answer.body).map(|body| body["hint"].to_string());
            let is_refused = answer.status == 400 && hint.is_ok_and(|hint| hint.contains("`site` and `tenant`"));
            let is_described = in_query.iter().any(|parameter| parameter["name"] == name);
            assert_ne!(is_refused, is_described, "{method} {target}: {}", answer.body);
            refusals += usize::from(is_refused);
        }
    }
    assert!(refusals > 100, "{refusals}");
}

#[tokio::test]
async fn the_user_of_a_tenant_names_only_its_own_sites() {
    let server = open(HttpSettings::default()).await;
    let status =
        async |site: &str| server.get(&format!("/v1/query?device_id=a&metric=t&site={site}"), "anna").await.status;
    assert_eq!([status("forge").await, status("mill").await], [200, 403]);
    let sites = Vec::from_iter(server.node.seen().queries.iter().map(|query| query.scope.site.clone()));
    assert_eq!(sites, [Some("forge".to_owned())]);
}
