//! Receivers of notifications, and how a notification gets to one.

use millpond_core::plant::Plant;
use std::sync::Arc;

use millpond_core::{
    alert::{self, Audience, LocalTime, Notification, NotificationKind},
    language::Language,
    losses::LossKind,
    time::Span,
    trace::TraceContext,
};
use millpond_env::Env;
use millpond_store::Reader;

use super::{
    facts::{About, Facts, sign_of},
    formats::Format,
    mail,
    outcome::{Outcome, Sent},
    settings::{MailSettings, WebhookSettings},
    webhook,
};
use crate::{
    journal::units::unit_of,
    settings::{Current, Settings},
};

/// One address that receives notifications, with a queue of its own in the outbox.
#[derive(Clone, Debug)]
pub struct Receiver {
    pub name: String,
    /// The keys of its notifications in the outbox begin with this and a slash.
    pub queue: String,
    pub channel: Channel,
    pub audience: Audience,
    /// Where people reach the console.
    pub console: Option<String>,
    /// How times are written.
    pub time: LocalTime,
}

#[derive(Clone, Debug)]
pub enum Channel {
    Webhook(WebhookSettings),
    /// One of the addresses in the settings.
    Mail(MailSettings, String),
}

impl Receiver {
    /// `console` is the address of the console, and `tz` the time zone of the node.
    pub fn webhook(settings: &WebhookSettings, console: Option<&str>, tz: Option<&str>) -> Receiver {
        let time = settings.selection.time(tz);
        Receiver {
            name: settings.name.clone(),
            queue: settings.name.clone(),
            channel: Channel::Webhook(settings.clone()),
            audience: settings.selection.audience(&time),
            console: console.map(str::to_owned),
            time,
        }
    }

    /// One receiver for each address, so that a wrong one does not hold up the others.
    pub fn mails(settings: &MailSettings, console: Option<&str>, tz: Option<&str>) -> Vec<Receiver> {
        let time = settings.selection.time(tz);
        let receiver = |to: &String| Receiver {
            name: settings.name.clone(),
            // A slash ends the name of a queue.
            queue: format!("{}:{}", settings.name, to.replace('/', "%2F")),
            channel: Channel::Mail(settings.clone(), to.clone()),
            audience: settings.selection.audience(&time),
            console: console.map(str::to_owned),
            time: time.clone(),
        };
        settings.to.iter().map(receiver).collect()
    }

    pub fn language(&self) -> Language {
        match &self.channel {
            Channel::Webhook(_) => Language::En,
            Channel::Mail(settings, _) => settings.language.unwrap_or_default(),
        }
    }

    /// How long the node retries a notification.
    pub fn keep(&self) -> Span {
        match &self.channel {
            Channel::Webhook(settings) => settings.keep,
            Channel::Mail(settings, _) => settings.keep,
        }
    }

    /// Whether it wants this notification. Waiting is left to the notifier.
    pub fn wants(&self, notification: &Notification, settings: &Settings) -> bool {
        let plant = settings.plant.now();
        let is_selected = match &notification.alerts[..] {
            [] => self.audience.has_all_devices(),
            alerts => alerts.iter().any(|alert| self.is_for(&alert.key, &plant, &settings.webhooks)),
        };
        is_selected && self.audience.wants_of_any_device(notification)
    }

    /// Whether it gets the alerts of a device, as far as it wants their rules. `all` are the receivers of the site.
    pub fn is_for(&self, device: &str, plant: &Plant, all: &[Receiver]) -> bool {
        let contacts = &plant.description(device).contacts;
        // Contacts that do not exist must not silence a device.
        let is_for_others = all.iter().any(|other| contacts.contains(&other.name));
        let is_selected = plant.selects(device, &self.audience.places)
            && self.audience.has_device(device, plant.type_of(device).map(|of| of.name.as_str()));
        contacts.contains(&self.name) || is_selected && (self.audience.every_device || !is_for_others)
    }

    /// `webhook` or `mail`.
    pub fn kind(&self) -> &'static str {
        match &self.channel {
            Channel::Webhook(_) => "webhook",
            Channel::Mail(..) => "mail",
        }
    }

    /// The host of a webhook, without secrets that its address may contain, or the address of a mail.
    pub fn to(&self) -> String {
        match &self.channel {
            Channel::Webhook(settings) => settings.host(),
            Channel::Mail(_, to) => to.clone(),
        }
    }

    /// Whether the service behind it opens an incident for each alert.
    pub fn opens_incidents(&self) -> bool {
        let format = match &self.channel {
            Channel::Webhook(settings) => settings.format,
            Channel::Mail(..) => None,
        };
        matches!(format, Some(Format::Pagerduty | Format::Opsgenie | Format::Alertmanager))
    }

    /// Whether an incident stays open until the node ends it.
    pub fn keeps_incidents_open(&self) -> bool {
        self.opens_incidents() && !self.forgets()
    }

    /// Whether it must be told again and again which alerts fire.
    pub fn forgets(&self) -> bool {
        matches!(&self.channel, Channel::Webhook(settings) if settings.format == Some(Format::Alertmanager))
    }

    fn needs_facts(&self) -> bool {
        match &self.channel {
            Channel::Webhook(settings) => settings.needs_facts(),
            Channel::Mail(..) => true,
        }
    }
}

/// Sends notifications, and knows what they need besides their own content.
#[derive(Clone)]
pub struct Sender {
    pub env: Env,
    pub settings: Current,
    /// `None` outside of a node.
    pub reader: Option<Reader>,
}

impl Sender {
    pub async fn send(&self, receiver: &Receiver, notification: &Notification, trace: Option<TraceContext>) -> Outcome {
        let is_for_each = matches!(&receiver.channel, Channel::Webhook(settings) if settings.has_address_of_alert());
        if notification.kind != NotificationKind::Digest || !is_for_each {
            return self.send_one(receiver, notification, trace).await;
        }
        let mut refusal = None;
        for alert in &notification.alerts {
            let single = Notification::of(NotificationKind::Firing, notification.at, alert);
            match self.send_one(receiver, &single, trace).await {
                Outcome::Delivered(_) => {}
                Outcome::Refused(failure) => refusal = Some(failure),
                failed @ Outcome::Failed(_) => return failed,
            }
        }
        if let Some(failure) = refusal {
            return Outcome::Refused(failure);
        }
        let unnamed = notification.total.saturating_sub(notification.alerts.len() as u64);
        if unnamed > 0 {
            let why =
                "its address is that of each alert, and a digest has only counted them: raise `alerts.storm_count`";
            self.env.lose(LossKind::Notifications.of(&receiver.name, why), unnamed);
        }
        Outcome::Delivered(Sent::new("each alert of the digest was accepted"))
    }

    async fn send_one(&self, receiver: &Receiver, notification: &Notification, trace: Option<TraceContext>) -> Outcome {
        let facts = Facts::new(notification, self.about(receiver, notification).await);
        match &receiver.channel {
            Channel::Webhook(settings) => webhook::deliver(&self.env, settings, notification, &facts, trace).await,
            Channel::Mail(settings, to) => mail::deliver(&self.env, settings, to, notification, &facts).await,
        }
    }

    async fn about(&self, receiver: &Receiver, notification: &Notification) -> About {
        let settings = self.settings.now();
        let rule = settings.rules.iter().find(|rule| *rule.name == *notification.rule);
        let mut about = About {
            node: settings.name.clone(),
            site: String::new(),
            url: receiver.console.clone(),
            time: receiver.time.clone(),
            limit: rule.and_then(|rule| alert::limit(&rule.when)),
            cause: None,
            unit: String::new(),
            machine: None,
            description: Arc::default(),
        };
        if !receiver.needs_facts() {
            return about;
        }
        about.site = settings.site().unwrap_or_default().to_owned();
        if let Some(alert) = notification.alerts.first().filter(|_| notification.kind != NotificationKind::Digest) {
            let plant = settings.plant.now();
            about.machine = plant.machine(&alert.key).map(|machine| plant.address(&machine.name));
            about.cause = alert::Cause::of(alert, &settings.rules);
            about.description = plant.description(&alert.key).clone();
            about.unit = self.unit(&settings, &alert.key, &alert.metric).await;
        }
        about
    }

    /// The unit of a metric: that of the device's description, or else the one that it sends.
    async fn unit(&self, settings: &Settings, device: &str, metric: &str) -> String {
        let unit = settings.plant.now().description(device).metrics.get(metric).and_then(|metric| metric.unit.clone());
        let sent = match (&self.reader, metric) {
            (Some(reader), metric) if unit.is_none() && !metric.is_empty() => {
                let (reader, device, metric) = (reader.clone(), device.to_owned(), metric.to_owned());
                self.env.unblock(move || unit_of(&reader, &device, &metric)).await.and_then(Result::ok)
            }
            _ => None,
        };
        let unit = unit.or(sent).unwrap_or_default();
        sign_of(&unit).to_owned()
    }
}
