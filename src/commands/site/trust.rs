//! `millpond site trust`, `trusts` and `distrust`.

use std::path::{Path, PathBuf};

use millpond_cluster::identity::{self, Mask, NodeIdentity, SharingPolicy, Trusted, fingerprint, is_address};
use millpond_core::record::Class;
use millpond_mesh::{identity::all_permits, sharing::mask::MASK_EXAMPLES};
use serde_json::{Value, json};

use crate::{
    commands::{
        node::identity_told,
        places::Places,
        table::{self, Column},
    },
    exit::{Failure, UserError},
    world::{World, os},
};

#[derive(Debug, Default, clap::Args)]
pub struct Trust {
    /// Certificate of the other site: a copy of its DATA_DIR/identity/site.crt
    #[arg(value_name = "FILE")]
    certificate: PathBuf,
    /// Classes of records that this site shares with the other site: alert, state, pane, raw
    ///
    /// Default for a new site: alert,pane; with --uplink all classes.
    #[arg(long, value_name = "CLASS,…", value_delimiter = ',')]
    classes: Vec<String>,
    /// Devices whose records this site shares; `*` stands for any run of characters
    ///
    /// Default for a new site: all devices. For a site that is already trusted, --devices '*' extends sharing to all devices.
    #[arg(long, value_name = "PATTERN,…", value_delimiter = ',')]
    devices: Vec<String>,
    /// Paths of shared state that this site shares; `*` stands for any run of characters; `none` shares no path
    ///
    /// Default: all paths if the class `state` is shared for all devices and without masks, and otherwise none.
    #[arg(long, value_name = "PATTERN,…", value_delimiter = ',')]
    paths: Vec<String>,
    /// Mask metrics before they leave the site, as HOW:METRIC,…@DEVICE,…; may be repeated
    ///
    /// HOW is `drop`, `token` (replaces the value by a token), `round/DIGITS`, or `names` (replaces the names of devices by tokens). Without
    /// @DEVICE,… the mask applies to all devices. `none` removes all masks. Example: --mask round/1:temperature@press-*
    #[arg(long, value_name = "MASK")]
    mask: Vec<String>,
    /// Node of the other site from which this site fetches records, as host:port; may be repeated; `none` stops fetching
    #[arg(long, value_name = "ADDRESS")]
    address: Vec<String>,
    /// Classes of records to fetch, among those that the other site shares
    ///
    /// Default for a new site: all classes.
    #[arg(long, value_name = "CLASS,…", value_delimiter = ',')]
    take: Vec<String>,
    /// Cloud node to which this site delivers its records, as host:port; may be repeated, then the first reachable one is used; `none`
    /// stops the delivery
    #[arg(long, value_name = "ADDRESS")]
    uplink: Vec<String>,
    /// Sort the --uplink addresses by this site's name, so that sites with the same list are divided among the cloud nodes
    #[arg(long, requires = "uplink")]
    spread: bool,
    /// What the cloud may do at this site; `none` permits nothing
    ///
    /// `alerts` are acknowledgements and mutes, and `desired` are set points. `diagnostics` are `doctor`, logs and the support
    /// file, which can name any device. `sources` and the like let rollouts have such entries.
    /// Default: rollouts,alerts,registry.
    #[arg(long, value_name = "WHAT,…", value_delimiter = ',', value_parser = clap::builder::PossibleValuesParser::new(all_permits().into_iter().chain(["none"])))]
    permit: Vec<String>,
    /// Data directory of the node
    ///
    /// Default: ./millpond-data, or the directory of `millpond setup` if only that exists.
    #[arg(long, default_value_os_t = Places::default_data(), hide_default_value = true, value_name = "DIR")]
    data: PathBuf,
}

#[derive(Debug, clap::Args)]
pub struct Trusts {
    /// Print JSON, one document per line, instead of a table
    #[arg(long)]
    json: bool,
    /// Data directory of the node
    ///
    /// Default: ./millpond-data, or the directory of `millpond setup` if only that exists.
    #[arg(long, default_value_os_t = Places::default_data(), hide_default_value = true, value_name = "DIR")]
    data: PathBuf,
}

#[derive(Debug, clap::Args)]
pub struct Distrust {
    /// Name of the site, as `millpond site trusts` shows it
    #[arg(value_name = "NAME")]
    site: String,
    /// Data directory of the node
    ///
    /// Default: ./millpond-data, or the directory of `millpond setup` if only that exists.
    #[arg(long, default_value_os_t = Places::default_data(), hide_default_value = true, value_name = "DIR")]
    data: PathBuf,
}

pub fn trust(args: Trust) -> anyhow::Result<()> {
    let bytes = os::read(&args.certificate).map_err(|error| {
        UserError::new(format!("cannot read {}", args.certificate.display())).failure(Failure::NoInput).because(error)
    })?;
    let nothing = SharingPolicy { devices: Vec::new(), ..SharingPolicy::default() };
    let new = Trusted::new(&String::from_utf8_lossy(&bytes), nothing).map_err(|error| {
        let told = UserError::new(format!("{} is not a valid certificate of a site", args.certificate.display()))
            .failure(Failure::BadInput);
        told.hint("use a copy of the other site's DATA_DIR/identity/site.crt").because(error)
    })?;
    let wanted = Wanted::read(&args)?;
    let env = World::new(&args.data)?;
    let own = NodeIdentity::load(env.disk.as_ref()).map_err(identity_told)?;
    let own = own.ok_or_else(|| {
        let told = UserError::new(format!("the node in {} does not belong to a site", args.data.display()));
        told.hint("`millpond site init` creates one, also for a single node")
    })?;
    if own.authority() == fingerprint(&new.authority) {
        let told = UserError::new(format!("{} is the certificate of this node's own site", args.certificate.display()));
        return Err(told.hint("use the file identity/site.crt of the other site").into());
    }
    let known = identity::load_trusted(env.disk.as_ref()).map_err(files_told)?;
    let before = known.iter().find(|known| known.site == new.site);
    if before.is_some_and(|known| known.authority != new.authority) {
        let told = UserError::new(format!("another site with the name {} is already trusted", new.site));
        return Err(told
            .hint(format!("if that site was created again, first run millpond site distrust {}", new.site))
            .into());
    }
    let mut trusted = wanted.applied_to(before, new);
    if !args.permit.is_empty() {
        trusted.permit = Some(args.permit.iter().filter(|word| *word != "none").cloned().collect());
    }
    if args.spread {
        millpond_mesh::placement::spread(&own.site, &mut trusted.uplink);
    }
    if !args.take.is_empty() && !trusted.is_fetched() {
        return Err(UserError::new("--take needs an address to fetch from")
            .hint("for example --address 10.1.0.5:7800")
            .into());
    }
    identity::draw_secret(&mut trusted.terms.masks, before.map(|known| &known.terms.masks), &mut env.rng("masks"));
    identity::save_trusted(env.disk.as_ref(), &trusted).map_err(files_told)?;
    if let Some(before) = before {
        let changes = changes(before, &trusted);
        match changes.is_empty() {
            true => eprintln!("Nothing has changed for site {}.", trusted.site),
            false => eprintln!("Changed for site {}:\n  {}", trusted.site, changes.join("\n  ")),
        }
    }
    tell(&trusted, &args.data);
    Ok(())
}

/// The settings from the command line; `None` for those that it omits.
struct Wanted {
    classes: Option<Vec<Class>>,
    devices: Option<Vec<String>>,
    paths: Option<Vec<String>>,
    masks: Option<Vec<Mask>>,
    addresses: Option<Vec<String>>,
    take: Option<Vec<Class>>,
    uplink: Option<Vec<String>>,
}

impl Wanted {
    fn read(args: &Trust) -> anyhow::Result<Wanted> {
        for (option, addresses) in [("--address", &args.address), ("--uplink", &args.uplink)] {
            if let Some(address) = addresses.iter().find(|address| !is_address(address) && !is_none(addresses)) {
                let told = UserError::new(format!("{option}: `{address}` is not host:port"));
                return Err(told.hint(format!("for example {option} 10.1.0.5:7800")).into());
            }
        }
        if let Some(pattern) = args.devices.iter().find(|pattern| pattern.contains(['?', '[', ']'])) {
            let told = UserError::new(format!("--devices {pattern}: the only wildcard is `*`"));
            return Err(told.hint("use several patterns: --devices 'oven-1,oven-2*'").into());
        }
        let named = |texts: &[String]| (!texts.is_empty()).then(|| texts.to_vec());
        let list = |texts: &[String]| if is_none(texts) { Some(Vec::new()) } else { named(texts) };
        let classes = |option, names| named(names).map(|names| classes_of(option, &names)).transpose();
        let masks = list(&args.mask).map(|masks| masks.iter().map(|text| mask_of(text)).collect());
        Ok(Wanted {
            classes: classes("--classes", &args.classes)?,
            devices: named(&args.devices),
            paths: list(&args.paths),
            masks: masks.transpose()?,
            addresses: list(&args.address),
            take: classes("--take", &args.take)?,
            uplink: list(&args.uplink),
        })
    }

    /// Omitted settings are unchanged, or have their defaults if the site is `new`.
    fn applied_to(self, before: Option<&Trusted>, new: Trusted) -> Trusted {
        let mut trusted = before.cloned().unwrap_or_else(|| {
            let all = self.uplink.as_ref().is_some_and(|uplink| !uplink.is_empty());
            let classes = if all { Class::ALL.to_vec() } else { vec![Class::Alert, Class::Pane] };
            Trusted { terms: SharingPolicy { classes, ..SharingPolicy::default() }, ..new }
        });
        fn set<T>(field: &mut T, wanted: Option<T>) {
            wanted.into_iter().for_each(|wanted| *field = wanted);
        }
        set(&mut trusted.terms.classes, self.classes);
        set(&mut trusted.terms.devices, self.devices);
        set(&mut trusted.terms.paths, self.paths.map(Some));
        set(&mut trusted.terms.masks.masks, self.masks);
        set(&mut trusted.addresses, self.addresses);
        set(&mut trusted.take, self.take);
        set(&mut trusted.uplink, self.uplink);
        trusted
    }
}

fn is_none(values: &[String]) -> bool {
    matches!(values, [value] if value == "none")
}

/// A line for each setting that has changed.
fn changes(before: &Trusted, after: &Trusted) -> Vec<String> {
    let settings = |trusted: &Trusted| {
        let masks: Vec<String> = trusted.terms.masks.masks.iter().map(Mask::to_string).collect();
        [
            ("classes", names(&trusted.terms.classes)),
            ("devices", trusted.terms.devices.join(", ")),
            ("paths", trusted.terms.shared_paths().join(", ")),
            ("masks", masks.join(", ")),
            ("fetched from", trusted.addresses.join(", ")),
            ("fetched classes", names(&trusted.take)),
            ("uplink", trusted.uplink.join(", ")),
            ("permitted", trusted.permits().join(", ")),
        ]
    };
    let shown = |value: String| if value.is_empty() { "none".to_owned() } else { value };
    let both = settings(before).into_iter().zip(settings(after));
    let changed = both.filter(|(before, after)| before != after);
    changed.map(|((name, before), (_, after))| format!("{name}: {} -> {}", shown(before), shown(after))).collect()
}

fn tell(trusted: &Trusted, data: &Path) {
    let Trusted { site, terms, addresses, uplink, .. } = trusted;
    eprintln!(
        "This site shares with site {site}: {} of the devices {}.",
        names(&terms.classes),
        terms.devices.join(", ")
    );
    for mask in &terms.masks.masks {
        eprintln!("Masked: {mask}.");
    }
    if !uplink.is_empty() {
        eprintln!("It delivers these records to {}; `millpond uplinks` shows the progress.", uplink.join(", "));
    }
    if addresses.is_empty() {
        eprintln!("It fetches no records from that site; --address with one of its nodes starts this.");
    } else {
        eprintln!("It fetches the records that site {site} shares from {}.", addresses.join(", "));
    }
    eprintln!(
        "The other site must also trust this one: send it a copy of {}.",
        data.join("identity/site.crt").display()
    );
    eprintln!("A running node applies the change within a few seconds. It then holds for all nodes of this site.");
}

pub fn trusts(args: &Trusts) -> anyhow::Result<()> {
    let env = World::new(&args.data)?;
    let all = identity::load_trusted(env.disk.as_ref()).map_err(files_told)?;
    let classes = |classes: &[Class]| -> Vec<&str> { classes.iter().map(|class| class.name()).collect() };
    let shown = |trusted: &Trusted| {
        let fingerprint = hex::encode(fingerprint(&trusted.authority));
        json!({
            "site": trusted.site,
            "classes": classes(&trusted.terms.classes),
            "devices": trusted.terms.devices,
            "paths": trusted.terms.shared_paths(),
            "masks": trusted.terms.masks.masks.iter().map(Mask::to_string).collect::<Vec<String>>(),
            "addresses": trusted.addresses,
            "take": if trusted.is_fetched() { classes(&trusted.take) } else { Vec::new() },
            "uplink": trusted.uplink,
            "authority": fingerprint,
        })
    };
    let items: Vec<Value> = all.iter().map(shown).collect();
    if args.json {
        return table::print_json(&items);
    }
    if items.is_empty() {
        eprintln!("no other site is trusted");
        return Ok(());
    }
    let columns = [
        Column("SITE", "site"),
        Column("MAY HAVE", "classes"),
        Column("OF DEVICES", "devices"),
        Column("MASKED", "masks"),
        Column("FETCHED FROM", "addresses"),
        Column("FETCHED", "take"),
    ];
    let joined = |item: &Value| -> Value {
        let text = |list: &Vec<Value>| list.iter().filter_map(Value::as_str).collect::<Vec<_>>().join(", ");
        let fields = item.as_object().into_iter().flatten();
        fields
            .map(|(key, value)| (key.clone(), value.as_array().map_or(value.clone(), |list| json!(text(list)))))
            .collect()
    };
    table::print(&columns, &items.iter().map(joined).collect::<Vec<Value>>())
}

pub fn distrust(args: &Distrust) -> anyhow::Result<()> {
    let env = World::new(&args.data)?;
    if !identity::remove_trusted(env.disk.as_ref(), &args.site).map_err(files_told)? {
        let told = UserError::new(format!("no site with the name {} is trusted", args.site));
        return Err(told.hint("`millpond site trusts` shows the trusted sites").into());
    }
    let copies = args.data.join(millpond_cluster::OTHER_SITES_FOLDER).join(&args.site);
    eprintln!("This site no longer trusts site {}.", args.site);
    eprintln!("The records fetched from it stay in {} until you remove that directory.", copies.display());
    Ok(())
}

fn names(classes: &[Class]) -> String {
    classes.iter().map(|class| class.name()).collect::<Vec<_>>().join(", ")
}

fn classes_of(option: &str, names: &[String]) -> anyhow::Result<Vec<Class>> {
    let class = |name: &String| Class::ALL.into_iter().find(|class| class.name() == name.as_str());
    let known = |name: &String| {
        let told = || UserError::new(format!("{option}: the class `{name}` does not exist"));
        class(name).ok_or_else(|| told().hint("use alert, state, pane or raw").into())
    };
    names.iter().map(known).collect()
}

/// Reads `HOW[/DIGITS][:METRIC,…][@DEVICE,…]`.
fn mask_of(text: &str) -> anyhow::Result<Mask> {
    text.parse().map_err(|why| UserError::new(format!("--mask {text}: {why}")).hint(MASK_EXAMPLES).into())
}

fn files_told(error: identity::IdentityError) -> anyhow::Error {
    let told = UserError::new("the list of trusted sites cannot be used").failure(Failure::BadInput);
    told.hint("it is in identity/trusted of the data directory, with one file per site").because(error).into()
}

#[cfg(test)]
mod tests {
    use millpond_cluster::identity::{Authority, Key};
    use millpond_core::time::Timestamp;

    use super::*;

    fn told(before: Option<&Trusted>, args: Trust) -> Trusted {
        let authority = Authority::found("bakery", &Key::new([1; 32]), Timestamp::from_millis(1_800_000_000_000));
        let new = Trusted {
            site: "bakery".to_owned(),
            authority: authority.certificate().clone(),
            terms: SharingPolicy { devices: Vec::new(), ..SharingPolicy::default() },
            addresses: Vec::new(),
            take: Class::ALL.to_vec(),
            uplink: Vec::new(),
            is_mutual: false,
            budget: None,
            permit: None,
        };
        Wanted::read(&args).expect("options").applied_to(before, new)
    }

    fn list(texts: &[&str]) -> Vec<String> {
        texts.iter().map(|text| (*text).to_owned()).collect()
    }

    #[test]
    fn options_that_are_not_given_keep_what_was_set() {
        let first = told(
            None,
            Trust {
                devices: list(&["press-*"]),
                mask: list(&["drop:operator*"]),
                address: list(&["10.1.0.5:7800"]),
                take: list(&["alert"]),
                ..Trust::default()
            },
        );
        assert_eq!(first.terms.classes, [Class::Alert, Class::Pane]);
        let second = told(Some(&first), Trust { classes: list(&["raw"]), ..Trust::default() });
        assert_eq!(changes(&first, &second), ["classes: alert, pane -> raw"]);
        assert_eq!(second.terms.devices, ["press-*"]);
        let third = told(Some(&second), Trust { uplink: list(&["10.9.0.5:7800"]), ..Trust::default() });
        assert_eq!(changes(&second, &third), ["uplink: none -> 10.9.0.5:7800"]);
        assert_eq!(told(Some(&third), Trust::default()), third);
    }

    #[test]
    fn what_is_named_is_widened_or_ended() {
        let first = told(
            None,
            Trust { devices: list(&["press-*"]), mask: list(&["drop:x"]), uplink: list(&["a:1"]), ..Trust::default() },
        );
        assert_eq!(first.terms.classes, Class::ALL);
        let args = Trust { devices: list(&["*"]), mask: list(&["none"]), uplink: list(&["none"]), ..Trust::default() };
        let second = told(Some(&first), args);
        assert_eq!(
            changes(&first, &second),
            ["devices: press-* -> *", "paths: none -> *", "masks: drop:x@* -> none", "uplink: a:1 -> none"]
        );
    }

    #[test]
    fn a_mask_is_shown_as_it_is_read() {
        for text in [
            "drop:operator*,badge@press-*,oven-1",
            "token:badge@*",
            "round/-2:t@*",
            "names@press-*",
            "names:badge@press-*",
        ] {
            assert_eq!(mask_of(text).expect("a mask").to_string(), text);
        }
        assert_eq!(mask_of("round:t").expect("a mask").to_string(), "round/0:t@*");
        for text in ["hide:t", "drop", "round/x:t", "round/99:t", "drop/1:t", ""] {
            assert!(mask_of(text).is_err(), "{text}");
        }
    }
}
