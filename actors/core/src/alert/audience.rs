//! Decides which notifications a receiver gets, and when.
//!
//! A notification may wait: until the receiver's `hours` begin, for its `after`, or for the end of a mute. One that has
//! waited is sent only if an alert in it still fires and no one has acknowledged it. A receiver gets the
//! end of an alert only if it got its beginning. The end waits for `hours` only.

use super::{Alert, AlertState, Hours, Notification, NotificationKind};
use crate::{
    rule::Severity,
    schema::Pattern,
    time::{Span, Timestamp},
};

/// Selects notifications. Empty lists select everything.
#[derive(Clone, Debug, Default)]
pub struct Audience {
    pub min_severity: Option<Severity>,
    pub rules: Vec<String>,
    pub devices: Vec<Pattern>,
    pub device_types: Vec<String>,
    /// Of the plant, which the receiver checks.
    pub places: Vec<String>,
    /// It also gets the alerts of devices whose contacts are others.
    pub every_device: bool,
    pub hours: Option<Hours>,
    pub after: Span,
}

/// What to do with a notification now.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Step {
    Send,
    /// It may be sent after this time at the earliest.
    Wait(Span),
    /// The receiver does not need it any more.
    Drop,
}

/// What the node knows about a notification besides its content.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Standing {
    /// Time since the notification was created.
    pub age: Span,
    pub is_muted: bool,
    /// Whether an alert in it still fires and is not acknowledged.
    pub is_open: bool,
    /// For the end of an alert: whether the receiver was not told its beginning.
    pub is_untold: bool,
}

impl Audience {
    /// Whether a device fits `devices` and `device_types`.
    pub fn has_device(&self, device: &str, device_type: Option<&str>) -> bool {
        let is_device = self.devices.is_empty() || self.devices.iter().any(|pattern| pattern.matches(device));
        is_device && (self.device_types.is_empty() || self.device_types.iter().any(|of| Some(&**of) == device_type))
    }

    pub fn has_all_devices(&self) -> bool {
        self.devices.is_empty() && self.device_types.is_empty() && self.places.is_empty()
    }

    /// Whether it wants the severity and the rule of a notification.
    pub fn wants_of_any_device(&self, notification: &Notification) -> bool {
        self.min_severity.is_none_or(|least| notification.severity >= least)
            && (self.rules.is_empty() || self.rules.iter().any(|rule| **rule == *notification.rule))
    }

    /// How long a notification waits that was created at `at`.
    pub fn delay(&self, kind: NotificationKind, at: Timestamp) -> Span {
        let after = if kind == NotificationKind::Resolved { Span::ZERO } else { self.after };
        let earliest = at.saturating_add(after);
        self.hours.as_ref().map_or(earliest, |hours| hours.next(earliest)).since(at)
    }

    pub fn step(&self, notification: &Notification, standing: Standing) -> Step {
        let delay = self.delay(notification.kind, notification.at);
        let left = Span(delay.0.saturating_sub(standing.age.0));
        if notification.kind == NotificationKind::Resolved {
            return match standing.is_untold {
                true => Step::Drop,
                false if left > Span::ZERO => Step::Wait(left),
                false => Step::Send,
            };
        }
        let waits = delay > Span::ZERO || standing.is_muted;
        match waits {
            true if !standing.is_open => Step::Drop,
            _ if left > Span::ZERO => Step::Wait(left),
            _ if standing.is_muted => Step::Wait(Span::ZERO),
            _ => Step::Send,
        }
    }
}

/// Whether an alert still needs attention.
pub fn is_open(alert: &Alert) -> bool {
    alert.state == AlertState::Firing && alert.acknowledged.is_none()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::alert::LocalTime;

    const MINUTE: Span = Span::from_secs(60);

    fn notification(kind: NotificationKind, device: &str) -> Notification {
        let alert = Alert {
            id: "a".into(),
            rule: "hot".into(),
            key: device.into(),
            severity: Severity::Warning,
            state: AlertState::Firing,
            since: Timestamp(0),
            fired: None,
            resolved: None,
            resolved_by: None,
            cleared: None,
            acknowledged: None,
            metric: "t".into(),
            value: 1.0,
            peak: 1.0,
            message: String::new(),
            facts: Default::default(),
            repeats: 0,
            notified: None,
            digested: false,
            end_due: None,
            is_of_device: false,
            node: None,
            changed: Timestamp(0),
        };
        Notification {
            id: "a-x".into(),
            kind,
            // A Saturday.
            at: "2026-12-26T12:00:00Z".parse().expect("a time"),
            stamp: None,
            sender: None,
            is_unfiltered: false,
            rule: "hot".into(),
            severity: Severity::Warning,
            alerts: vec![alert],
            total: 1,
            message: String::new(),
        }
    }

    #[test]
    fn everyone_gets_what_concerns_them() {
        let type_of = |device: &str| device.starts_with("oven").then_some("oven");
        let check = |audience: Audience, device: &str, expected: bool| {
            let wants = audience.wants_of_any_device(&notification(NotificationKind::Firing, device))
                && audience.has_device(device, type_of(device));
            assert_eq!(wants, expected, "{audience:?}: {device}");
        };
        let least = |severity| Audience { min_severity: Some(severity), ..Audience::default() };
        check(Audience::default(), "press-1", true);
        check(least(Severity::Warning), "press-1", true);
        check(least(Severity::Critical), "press-1", false);
        check(Audience { rules: vec!["hot".into()], ..Audience::default() }, "press-1", true);
        check(Audience { rules: vec!["cold".into()], ..Audience::default() }, "press-1", false);
        let devices = || vec![Pattern::new("oven-*"), Pattern::new("press-2")];
        check(Audience { devices: devices(), ..Audience::default() }, "oven-1", true);
        check(Audience { devices: devices(), ..Audience::default() }, "press-1", false);
        let ovens = || Audience { device_types: vec!["oven".into()], ..Audience::default() };
        check(ovens(), "oven-1", true);
        check(ovens(), "press-2", false);
        check(Audience { devices: vec![Pattern::new("oven-2")], ..ovens() }, "oven-1", false);
    }

    #[test]
    fn a_notification_that_waited_is_sent_only_while_someone_is_needed() {
        let firing = notification(NotificationKind::Firing, "press-1");
        let later = Audience { after: Span(15 * MINUTE.0), ..Audience::default() };
        let step = |audience: &Audience, minutes: i64, is_open: bool, is_muted: bool| {
            let standing = Standing { age: Span(minutes * MINUTE.0), is_muted, is_open, is_untold: false };
            audience.step(&firing, standing)
        };
        let now = Audience::default();
        assert_eq!(step(&now, 0, true, false), Step::Send);
        // What could be sent at once is also sent when its receiver was down until the end of the alert.
        assert_eq!(step(&now, 9, false, false), Step::Send);
        assert_eq!(step(&now, 0, true, true), Step::Wait(Span::ZERO));
        assert_eq!(step(&now, 0, false, true), Step::Drop);
        assert_eq!(step(&later, 5, true, false), Step::Wait(Span(10 * MINUTE.0)));
        assert_eq!(step(&later, 5, false, false), Step::Drop);
        assert_eq!(step(&later, 15, true, false), Step::Send);
        assert_eq!(step(&later, 15, true, true), Step::Wait(Span::ZERO));
    }

    #[test]
    fn the_end_is_told_to_those_who_know_the_beginning_in_their_hours() {
        let resolved = notification(NotificationKind::Resolved, "press-1");
        let hours = Hours::new("Mon-Fri 06:00-18:00", LocalTime::default()).expect("hours");
        let work = Audience { hours: Some(hours), after: MINUTE, ..Audience::default() };
        let step = |audience: &Audience, is_untold: bool, is_muted: bool| {
            audience.step(&resolved, Standing { is_untold, is_muted, ..Standing::default() })
        };
        assert_eq!(step(&Audience::default(), false, true), Step::Send);
        assert_eq!(step(&Audience::default(), true, false), Step::Drop);
        assert_eq!(step(&work, true, false), Step::Drop);
        assert_eq!(step(&work, false, false), Step::Wait(Span(42 * 60 * MINUTE.0)));
    }
}
