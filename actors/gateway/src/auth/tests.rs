mod issued;
mod several_tenants;
mod withdrawal;

use futures_util::FutureExt;
use millpond_core::problem::SpecProblem;
use millpond_env::testing;

use super::*;

const HERE: IpAddr = IpAddr::V4(std::net::Ipv4Addr::LOCALHOST);

fn user(name: &str, role: Role) -> UserSettings {
    UserSettings { name: name.into(), token_hash: None, ..UserSettings::with_token("", "", role) }
}

/// Deliberately cheap: 8 KiB, one pass.
fn with_password(name: &str, password: &str) -> UserSettings {
    let params = argon2::Params::new(8, 1, 1, None).expect("small but allowed");
    let argon2 = argon2::Argon2::new(argon2::Algorithm::Argon2id, argon2::Version::V0x13, params);
    let hash =
        argon2::PasswordHasher::hash_password_with_salt(&argon2, password.as_bytes(), &[7; 16]).expect("it hashes");
    UserSettings { password_hash: Some(hash.to_string()), ..user(name, Role::Device) }
}

fn certificate(name: &str, issued_ms: i64) -> ClientCertificate {
    ClientCertificate { name: name.into(), fingerprint: format!("{issued_ms:064}"), issued_ms, expires_ms: i64::MAX }
}

fn auth(users: Vec<UserSettings>) -> Result<Auth, Vec<SpecProblem>> {
    Auth::new(&testing::blank_env(), &AuthSettings { users, ..AuthSettings::default() }, Vec::new())
}

#[millpond_macros::virtual_clock_test]
async fn a_user_comes_in_with_the_right_password_only() {
    let auth = auth(vec![with_password("press-1", "secret"), UserSettings::with_token("line", "t0k3n", Role::Admin)])
        .expect("users are fine");
    assert_eq!(
        auth.password("press-1", b"secret", HERE).await.ok().map(|login| login.name.to_string()),
        Some("press-1".into())
    );
    assert!(auth.password("press-1", b"Secret", HERE).await.is_err());
    assert!(auth.password("press-2", b"secret", HERE).await.is_err());
    // The second check uses the cache of correct passwords, which does not confuse users.
    assert!(auth.password("press-1", b"secret", HERE).await.is_ok());
    assert!(auth.password("line", b"secret", HERE).await.is_err());
    assert_eq!(auth.password("line", b"t0k3n", HERE).await.ok().map(|login| login.role), Some(Role::Admin));
    assert_eq!(auth.token("t0k3n", HERE).await.ok().map(|login| login.name.to_string()), Some("line".into()));
    assert!(auth.token("secret", HERE).await.is_err());
    assert_eq!(auth.refused(), 4);
}

#[millpond_macros::virtual_clock_test]
async fn refusals_come_later_and_later() {
    let env = testing::blank_env();
    let auth = Auth::new(&env, &AuthSettings::default(), Vec::new()).expect("nobody is fine");
    let mut took = Vec::new();
    for _ in 0..5 {
        let began = env.now();
        assert!(auth.password("unknown", b"x", HERE).await.is_err());
        took.push(env.now().since(began).as_millis());
    }
    assert_eq!(took, [500, 1000, 2000, 4000, 4000]);
}

#[millpond_macros::virtual_clock_test]
async fn wrong_passwords_lock_a_user_at_one_address_for_a_time() {
    let auth = auth(vec![with_password("ada", "secret"), UserSettings::with_token("line", "t0k3n", Role::Device)]);
    let (auth, elsewhere) = (auth.expect("users are fine"), IpAddr::from([10, 0, 0, 7]));
    let guess = async |name: &str, times: usize| {
        let guesses = (0..times).map(|_| auth.password(name, b"guess", HERE));
        let reasons = futures_util::future::join_all(guesses).await.into_iter().map(Result::unwrap_err);
        reasons.filter(|reason| *reason == Reason::Wrong).count()
    };
    for _ in 0..2 {
        guess("ada", 4).await;
        assert!(auth.password("ada", b"secret", HERE).await.is_ok(), "a right one ends the series");
    }
    assert_eq!(guess("ada", 50).await, 5, "concurrent guesses are not answered either");
    assert_eq!(auth.password("ada", b"secret", HERE).await.unwrap_err(), Reason::Locked);
    assert!(auth.password("ada", b"secret", elsewhere).await.is_ok());
    guess("line", 50).await;
    assert!(auth.password("line", b"t0k3n", HERE).await.is_ok(), "a token cannot be guessed");
    auth.env.sleep(Span::from_secs(300)).await;
    assert_eq!(guess("ada", 1).await, 1);
    assert!(auth.password("ada", b"secret", HERE).await.is_ok());
}

#[tokio::test]
async fn a_name_with_a_slash_is_another_device() {
    let with = |patterns: &[&str]| {
        let publish = (!patterns.is_empty()).then(|| patterns.iter().map(|pattern| (*pattern).to_owned()).collect());
        let auth = auth(vec![UserSettings { publish, ..UserSettings::with_token("press-1", "x", Role::Device) }]);
        let login = auth.expect("fine").user("press-1").expect("it is there");
        ["press-1", "press-1/a", "press-1/a/b", "press-2/a"].map(|device| login.may_send_for(device))
    };
    assert_eq!(with(&[]), [true, false, false, false]);
    assert_eq!(with(&["devices/press-1/+/telemetry"]), [false, true, false, false]);
    for all in ["#", "devices/#", "devices/+/telemetry"] {
        assert_eq!(with(&[all]), [true; 4], "{all}");
    }
}

#[tokio::test]
async fn all_problems_of_users_are_told_at_once() {
    let users = vec![
        user("a", Role::Device),
        UserSettings { password_hash: Some("plain".into()), ..user("b", Role::Device) },
        UserSettings { token_hash: Some("xyz".into()), ..user("", Role::Device) },
        UserSettings { publish: Some(vec!["a/#/b".into()]), ..UserSettings::with_token("c", "1", Role::Device) },
        UserSettings::with_token("c", "1", Role::Device),
        UserSettings { tenant: Some("a b".into()), ..UserSettings::with_token("d", "2", Role::Admin) },
        UserSettings { tenant: Some("acme".into()), ..UserSettings::with_token("e", "3", Role::Device) },
        UserSettings { role: "operater".into(), ..UserSettings::with_token("f", "4", Role::Device) },
    ];
    let problems = auth(users).err().expect("they are all wrong");
    let places: Vec<&str> = problems.iter().map(|problem| problem.place.as_str()).collect();
    assert_eq!(
        places,
        [
            "auth.users[0]",
            "auth.users[1].password_hash",
            "auth.users[2].name",
            "auth.users[2].token_hash",
            "auth.users[3].publish[0]",
            "auth.users[4].token_hash",
            "auth.users[4].name",
            "auth.users[5].tenant",
            "auth.users[6].tenant",
            "auth.users[7].role",
        ]
    );
}

impl Auth {
    /// Logins refused since the node started, at all listeners.
    pub fn refused(&self) -> u64 {
        self.refused.load(Ordering::Relaxed)
    }
}

#[test]
fn hashes_for_the_configuration_are_what_is_checked_against() {
    let hash = hash_password(b"secret", [1; 16]).expect("it hashes");
    assert!(hash.starts_with("$argon2id$v=19$m=19456,t=2,p=1$"), "{hash}");
    assert!(password::verify(b"secret", &hash) && !password::verify(b"other", &hash));
    assert!(hash_password(b"", [1; 16]).is_err());
    let dear = hash.replace("m=19456", "m=1048576");
    assert!(password::Verifier::of_password(&dear).is_err());
    assert!(password::Verifier::of_password(&hash.replace("argon2id", "argon2i")).is_err());
}

#[tokio::test]
async fn roles_open_their_topics() {
    let named = |name: &str, role| UserSettings::with_token(name, name, role);
    let own = |name: &str, role: &str| UserSettings { role: role.into(), ..named(name, Role::Device) };
    let lead = RoleSettings {
        places: None,
        name: "lead".into(),
        like: Role::Operator,
        publish: Some(vec!["lines/%u/#".into()]),
        subscribe: None,
        routes: Some(vec!["GET /v1/query".into(), "* /v1/devices/%u/#".into(), "GET /v1/plant/report".into()]),
    };
    let users = vec![
        named("press-1", Role::Device),
        named("vera", Role::Viewer),
        named("ada", Role::Operator),
        named("root", Role::Admin),
        own("line-1", "lead"),
    ];
    let settings = AuthSettings { users, roles: vec![lead], ..AuthSettings::default() };
    let auth = Auth::new(&testing::blank_env(), &settings, Vec::new()).expect("users are fine");
    let login = |name: &str| auth.user(name).expect("it is there");
    let check = |name: &str, topic: &str, publish: bool, subscribe: bool| {
        assert_eq!(login(name).may_publish("client", topic), publish, "{name} {topic}");
        assert_eq!(login(name).may_subscribe("client", topic), subscribe, "{name} {topic}");
    };
    check("press-1", "devices/press-1/telemetry", true, true);
    check("press-1", "devices/press-2/telemetry", false, false);
    check("press-1", "telemetry", false, false);
    check("vera", "devices/press-1/telemetry", false, true);
    check("ada", "devices/press-1/telemetry", false, true);
    check("root", "telemetry", true, true);
    check("root", "$SYS/broker", false, true);
    check("line-1", "lines/line-1/speed", true, true);
    check("line-1", "lines/line-2/speed", false, true);
    assert!(login("press-1").may_send_for("press-1") && !login("press-1").may_send_for("press-2"));
    assert!(Login::anonymous().may_send_for("press-2"));
    let lead = login("line-1");
    assert_eq!(lead.role, Role::Operator);
    assert!(lead.may_call("GET", "/v1/query") && lead.may_call("POST", "/v1/devices/line-1/commands"));
    assert!(!lead.may_call("POST", "/v1/query") && !lead.may_call("GET", "/v1/devices/line-2"));
    assert!(lead.may_call("GET", "/v1/plant/states") && !lead.may_call("POST", "/v1/plant/states"));
    assert!(login("ada").may_call("GET", "/v1/devices/line-2"));
}

#[tokio::test]
async fn a_certificate_logs_in_a_device_or_a_user_who_is_meant_for_it() {
    let with_certificate = UserSettings { certificate: true, ..user("ada", Role::Operator) };
    let auth = auth(vec![with_certificate, UserSettings::with_token("root", "x", Role::Admin)]).expect("fine");
    let role = async |name: &str| auth.certified(&certificate(name, 0), HERE).await.ok().map(|login| login.role);
    assert_eq!(role("ada").await, Some(Role::Operator));
    // A certificate for a device with the name of an administrator gives no further rights.
    assert_eq!(role("root").await, Some(Role::Device));
    assert_eq!(role("press-1").await, Some(Role::Device));
    assert_eq!(role("a/b").await, None);
    assert!(auth.password("ada", b"", HERE).now_or_never().is_none(), "it is refused, after a while");
}

/// The table of roles in `docs/guides/logins.md`, at every topic of the table in `docs/reference/mqtt.md`.
#[test]
fn roles_may_use_the_topics_that_the_tables_say() {
    let rows = |page: &'static str| {
        page.lines().filter(|line| line.starts_with("| `")).map(|line| line.split('|').map(str::trim))
    };
    let topics = rows(include_str!("../../../../docs/reference/mqtt.md")).filter_map(|mut cells| cells.nth(1));
    let fill = |topic: &str, device: &str| {
        let topic = topic.trim_matches('`').replace("{id}", device);
        topic.replace(['{', '}'], "")
    };
    let is_topic = |topic: &&str| {
        ["devices/", "telemetry", "windows/", "alerts/"].iter().any(|start| topic[1..].starts_with(start))
    };
    let topics: Vec<&str> = topics.filter(is_topic).collect();
    assert_eq!(topics.len(), 9, "{topics:?}");
    let settings = AuthSettings::default();
    let mut roles = 0;
    for mut cells in rows(include_str!("../../../../docs/guides/logins.md")) {
        let Some(role) =
            cells.nth(1).and_then(|name| Role::ALL.into_iter().find(|role| role.name() == name.trim_matches('`')))
        else {
            continue;
        };
        let (publish, subscribe) = (cells.nth(1).expect("a cell"), cells.next().expect("a cell"));
        let grants = Grants::of(&UserSettings::with_token("press-1", "x", role), &settings);
        let is_allowed = |cell: &str, topic: &str| match cell {
            "–" => false,
            "everything" => true,
            "`devices/{user}/#`" => topic.starts_with("devices/press-1/"),
            other => panic!("{other}"),
        };
        for (topic, device) in topics.iter().flat_map(|topic| [(topic, "press-1"), (topic, "press-2")]) {
            let topic = fill(topic, device);
            let found = (grants.publish("c", "press-1", &topic), grants.subscribe("c", "press-1", &topic));
            let expected = (is_allowed(publish, &topic), is_allowed(subscribe, &topic));
            assert_eq!(found, expected, "{} at {topic}", role.name());
        }
        roles += 1;
    }
    assert_eq!(roles, Role::ALL.len());
}
