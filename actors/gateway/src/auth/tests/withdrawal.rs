//! What becomes of leases, sessions and certificates when access is taken away.

use std::future::poll_fn;

use super::*;

fn settings(users: Vec<UserSettings>) -> AuthSettings {
    AuthSettings { users, ..AuthSettings::default() }
}

fn viewer(name: &str, token: &str) -> UserSettings {
    UserSettings::with_token(name, token, Role::Viewer)
}

fn shared(settings: &AuthSettings) -> Arc<Auth> {
    Arc::new(Auth::new(&testing::blank_env(), settings, Vec::new()).expect("users are fine"))
}

fn change(lease: &Lease) -> Option<Change> {
    poll_fn(|cx| lease.poll(cx)).now_or_never()
}

#[tokio::test]
async fn a_reload_concerns_only_the_logins_that_it_changes() {
    let names = ["stays", "leaves", "rotates", "narrows"];
    let auth = shared(&settings(names.map(|name| viewer(name, name)).to_vec()));
    let mut leases = Vec::new();
    for name in names {
        leases.push(auth.lease(&auth.token(name, HERE).await.unwrap(), None));
    }
    let narrow = UserSettings { subscribe: Some(vec!["a/#".into()]), ..viewer("narrows", "narrows") };
    auth.replace(&settings(vec![viewer("stays", "stays"), viewer("rotates", "new"), narrow])).await.unwrap();
    let changes: Vec<_> = leases.iter().map(change).collect();
    let [None, Some(Change::Withdrawn), Some(Change::Withdrawn), Some(Change::Permissions(narrowed))] = &changes[..]
    else {
        panic!("{changes:?}");
    };
    assert!(narrowed.may_subscribe("c", "a/b") && !narrowed.may_subscribe("c", "#"));
}

#[millpond_macros::virtual_clock_test]
async fn a_change_between_login_and_lease_is_not_missed() {
    let auth = shared(&settings(vec![viewer("vera", "vera")]));
    let login = auth.token("vera", HERE).await.unwrap();
    auth.replace(&settings(Vec::new())).await.unwrap();
    let lease = auth.lease(&login, None);
    let change = auth.env.timeout(Span::from_secs(5), poll_fn(|cx| lease.poll(cx))).await;
    assert!(matches!(change, Ok(Change::Withdrawn)), "{change:?}");
}

#[millpond_macros::virtual_clock_test]
async fn expiry_ends_a_connection_unless_the_configuration_keeps_it() {
    let keeping = AuthSettings { disconnect_expired: false, ..AuthSettings::default() };
    for (settings, ends) in [(AuthSettings::default(), true), (keeping, false)] {
        let auth = shared(&settings);
        let expiring =
            ClientCertificate { expires_ms: auth.env.wall().as_millis() + 60_000, ..certificate("press-1", 0) };
        let lease = auth.lease(&auth.certified(&expiring, HERE).await.unwrap(), None);
        auth.env.sleep(Span::from_secs(58)).await;
        assert!(change(&lease).is_none());
        auth.env.sleep(Span::from_secs(5)).await;
        assert_eq!(matches!(change(&lease), Some(Change::Expired)), ends);
        assert_eq!(auth.certified(&expiring, HERE).await.unwrap_err(), Reason::Expired);
    }
}

#[tokio::test]
async fn a_revocation_covers_earlier_certificates_and_those_in_use() {
    let auth = shared(&AuthSettings::default());
    let now_ms = auth.env.wall().as_millis();
    // The clock of the issuer was an hour ahead.
    let [old, spare, ahead, later] = [-2000, -1000, 3_600_000, 3_600_001].map(|ms| certificate("press-1", now_ms + ms));
    let lease = auth.lease(&auth.certified(&ahead, HERE).await.unwrap(), None);
    auth.revoke_certificates("press-1", vec![spare.fingerprint.clone()]).await.unwrap();
    assert!(matches!(change(&lease), Some(Change::Withdrawn)));
    let works = async |certificate: &ClientCertificate| auth.certified(certificate, HERE).await.is_ok();
    assert!(!works(&old).await && !works(&ahead).await);
    assert!(works(&spare).await && works(&later).await && works(&certificate("press-2", 0)).await);
    // Revoking again never restores one.
    auth.revoke_certificates("press-1", Vec::new()).await.unwrap();
    assert!(!works(&spare).await && !works(&ahead).await);
}

#[tokio::test]
async fn a_logout_ends_one_session_with_all_its_renewals() {
    let auth = shared(&settings(vec![viewer("vera", "vera")]));
    let login = auth.token("vera", HERE).await.unwrap();
    let (first, other) = (auth.begin_session(&login).await.unwrap(), auth.begin_session(&login).await.unwrap());
    let renewed = auth.renew_session(&auth.session(&first).await.unwrap(), SessionUse::Console).await.unwrap();
    auth.end_session(&first).await.unwrap();
    for cookie in [&first, &renewed] {
        assert_eq!(auth.session(cookie).await.unwrap_err(), Reason::LoggedOut);
    }
    assert!(auth.session(&other).await.is_ok());
    // The list of ended sessions has a limit, and forgets none.
    for _ in 0..300 {
        let cookie = auth.begin_session(&login).await.unwrap();
        assert!(auth.end_session(&cookie).await.unwrap().is_some());
    }
    assert_eq!(auth.session(&renewed).await.unwrap_err(), Reason::LoggedOut);
}

#[millpond_macros::virtual_clock_test]
async fn an_idle_session_ends_unless_it_only_reads_on_a_wall() {
    let screen = UserSettings { screen: Some("hall".into()), ..viewer("screen", "screen") };
    let users = vec![viewer("vera", "vera"), screen, UserSettings::with_token("ada", "ada", Role::Admin)];
    let auth = shared(&settings(users));
    for (name, used, lasts) in [
        ("vera", SessionUse::Console, false),
        ("vera", SessionUse::Wall, true),
        ("screen", SessionUse::Console, true),
        ("ada", SessionUse::Wall, false),
    ] {
        let first = auth.begin_session(&auth.token(name, HERE).await.unwrap()).await.unwrap();
        auth.env.sleep(Span::from_secs(11 * 3600)).await;
        let renewed = auth.renew_session(&auth.session(&first).await.unwrap(), used).await.unwrap();
        auth.env.sleep(Span::from_secs(11 * 3600)).await;
        assert!(auth.session(&renewed).await.is_ok(), "{name}");
        auth.env.sleep(Span::from_secs(2 * 3600)).await;
        assert_eq!(auth.session(&renewed).await.is_ok(), lasts, "{name} {used:?}");
    }
}

#[tokio::test]
async fn no_changed_cookie_logs_in() {
    let auth = shared(&settings(vec![viewer("vera", "vera")]));
    let cookie = auth.begin_session(&auth.token("vera", HERE).await.unwrap()).await.unwrap();
    for (at, text) in (0..cookie.len()).flat_map(|at| ["", "~", "~~", "7", "-", "é", "~e30"].map(|text| (at, text))) {
        let mut changed = cookie.clone();
        changed.replace_range(at..=at, text);
        assert_eq!(auth.session(&changed).await.is_ok(), changed == cookie, "{changed}");
    }
}
