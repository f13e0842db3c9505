//! Sends reports when their periods are over. Each is a duty, and the site's logbook has how far each address has got. A
//! node that fails between a mail and its note causes the mail again, with the same identifier.

use std::{collections::BTreeMap, sync::Arc};

use millpond_actors::{
    settings::{Receiver, send_mail},
    site::logbook::Note,
};
use millpond_api::{
    notifications::Test,
    plant::{By, PlantApi, ReportQuery, Revised, Start},
};
use millpond_client::mail::Mail;
use millpond_core::{
    backoff::Backoff,
    duty::Duty,
    ids::device_hash,
    plant::ReportSpec,
    time::{Mono, Span, Timestamp},
};
use millpond_plant::calendar::Period;
use millpond_query::{ApiError, budget::Meter, corrected::View};

use super::{
    Floor,
    letter::{self, Since},
    report, sums,
};

const EVERY: Span = Span::from_secs(2);
/// Reports that are due for longer are not sent any more.
const LATE_MAX: Span = Span::from_secs(8 * 86_400);

impl Floor {
    pub async fn send_reports(self: Arc<Self>) {
        let (env, mut offers) = (&self.plane.env, BTreeMap::new());
        loop {
            let plant = self.model();
            offers.retain(|name, _| plant.spec.reports.iter().any(|report| report.name == *name));
            for report in &plant.spec.reports {
                let offer = || (self.plane.duties.offer(Duty::new(Duty::REPORT, &report.name)), Mono(0));
                let (offer, next) = offers.entry(report.name.clone()).or_insert_with(offer);
                if !offer.is_held() || !self.plane.site.view().trusts_absence() || env.now() < *next {
                    continue;
                }
                let Err(error) = self.send_due(report).await else {
                    self.unsent.lock().remove(&report.name);
                    continue;
                };
                tracing::warn!(report = report.name, %error, "a report could not be sent");
                self.unsent.lock().insert(report.name.clone(), error.to_string());
                *next = env.now().after(Backoff::STANDARD.max);
                offer.pass();
            }
            // A duty that all nodes pass on may rest with none of those that have failed.
            self.unsent
                .lock()
                .retain(|name, _| offers.get(name).is_some_and(|(offer, next)| offer.is_held() || env.now() < *next));
            env.sleep(EVERY).await;
        }
    }

    fn receivers(&self, report: &ReportSpec) -> Vec<Receiver> {
        self.plane.settings.now().webhooks.iter().filter(|receiver| receiver.name == report.receiver).cloned().collect()
    }

    /// Sends each address its next mail.
    async fn send_due(&self, report: &ReportSpec) -> Result<(), ApiError> {
        let (now, subject) = (self.plane.env.time().earliest, format!("reports/{}", report.name));
        let (notes, mut mails, mut outcome) = (self.plane.notes(&subject, "").await?, BTreeMap::new(), Ok(()));
        for receiver in self.receivers(report) {
            let note = notes.iter().find(|note| note.text == receiver.to());
            let mut end = now;
            // A note from the future comes from a wrong clock.
            if let Some(sent) = note.map(|of| Timestamp::from_millis(of.end)).filter(|sent| sent.since(now) < LATE_MAX)
            {
                let history = self.history();
                let calendars = history.calendars(places_of(report).as_deref(), now);
                let periods = history.periods(&calendars, report.every, sent.max(now.saturating_sub(LATE_MAX)), now);
                let Some(period) = periods.into_iter().next().filter(|period| now.since(period.end) >= report.after)
                else {
                    continue;
                };
                let mail = match mails.remove(&period) {
                    Some(mail) => mail,
                    None => self.mail(report, &period, note, &receiver).await?,
                };
                let Test { delivered, answer, to, .. } =
                    send_mail(&self.plane.env, &self.plane.settings.now().name, &receiver, mail.clone()).await;
                end = period.end;
                mails.insert(period, mail);
                if !delivered {
                    outcome = Err(ApiError::Failed(format!("{to}: {answer}")));
                    continue;
                }
            }
            let version = note.map_or(0, |note| note.version + 1);
            let note =
                Note { version, start: now.as_millis(), end: end.as_millis(), text: receiver.to(), ..Note::default() };
            self.plane.write_note(&subject, &receiver.to(), &note).await?;
        }
        outcome
    }

    pub(super) async fn send_example(&self, name: &str) -> Result<Vec<Test>, ApiError> {
        let (plant, now, mut tests) = (self.model(), self.plane.env.wall(), Vec::new());
        let report = plant.spec.reports.iter().find(|report| report.name == name);
        let report = report.ok_or_else(|| ApiError::NotFound(format!("there is no report `{name}`")))?;
        let receivers = self.receivers(report);
        let history = self.history();
        let period = history.latest(&history.calendars(places_of(report).as_deref(), now), report.every, now);
        let mut mail = self.mail(report, &period, None, receivers.first().ok_or(ApiError::Unavailable)?).await?;
        (mail.subject, mail.id) = (format!("Test: {}", mail.subject), format!("test-{}", now.as_millis()));
        for receiver in &receivers {
            tests.push(send_mail(&self.plane.env, &self.plane.settings.now().name, receiver, mail.clone()).await);
        }
        Ok(tests)
    }

    /// The note of the last mail has its time as `start`, and the end of its period.
    async fn mail(
        &self,
        spec: &ReportSpec,
        period: &Period,
        last: Option<&Note>,
        receiver: &Receiver,
    ) -> Result<Mail, ApiError> {
        let asked = ReportQuery {
            places: places_of(spec),
            start: Start::At(period.start),
            end: period.end,
            by: spec.every.into(),
            product: None,
            order: None,
            stops: Default::default(),
            view: View::marking(),
            meter: Meter::default(),
        };
        let report = report::of_range(self, &asked, period.start..period.end, Some(&period.names)).await?;
        let mut since = Since::default();
        if let Some(last) = last {
            let start = Timestamp::from_millis(last.end).max(period.start.saturating_sub(LATE_MAX));
            let all = ReportQuery { by: By::Week, view: View::default(), ..asked };
            since.rows = report::of_range(self, &all, start..period.end, None).await?.whole.rows;
            since.revisions = self.revisions(all.places.as_deref(), last.start.max(last.end), last.end).await?;
        }
        let settings = self.plane.settings.now();
        let site = settings.site().unwrap_or(&settings.name);
        let id = format!("report-{:x}-{}", device_hash(&format!("{site}/{}", spec.name)), period.end.as_millis());
        let letter = letter::of(&self.model(), spec, &report, &since, site, receiver);
        Ok(Mail { id, at: self.plane.env.wall(), ..letter })
    }

    /// The stored revisions since a time that have changed the pieces or the OEE of shifts which ended by another.
    async fn revisions(
        &self,
        places: Option<&[String]>,
        since_ms: i64,
        ended_ms: i64,
    ) -> Result<Vec<Revised>, ApiError> {
        let mut written = Vec::new();
        for (machine, days) in self.plane.site.rows.ledger().stamps("") {
            let newer = days.iter().filter(|(_, stamp)| stamp.time().as_millis() >= since_ms);
            written.extend(newer.map(|(date, _)| (machine.clone(), *date)));
        }
        let matters = |of: &Revised| {
            of.at >= since_ms && of.end <= ended_ms && (of.oee, of.pieces) != (of.oee_before, of.pieces_before)
        };
        let mut all = Vec::new();
        for (machine, date) in written {
            let packed = self.plane.days("", &machine, date..=date, Meter::default()).await?;
            for day in packed.iter().filter_map(|packed| packed.day()) {
                for worked in &day.shifts {
                    if places.is_none_or(|places| day.standings[worked.standing].is_in(&machine, places)) {
                        all.extend(sums::revisions_of(&machine, date, worked).filter(matters));
                    }
                }
            }
            sums::keep_newest(&mut all);
        }
        Ok(all)
    }
}

fn places_of(report: &ReportSpec) -> Option<Vec<String>> {
    report.place.clone().map(|place| vec![place])
}
