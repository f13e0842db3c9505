//! Sends reports when their periods are over. Each is a duty, and the site's logbook has how far each address has got. A
//! node that fails between a mail and its note causes the mail again, with the same identifier.

use std::{collections::BTreeMap, sync::Arc};

use millpond_actors::{
    settings::{Receiver, send_mail},
    site::logbook::Note,
};
use millpond_api::{
    notifications::Test,
    plant::{PlantApi, ReportQuery},
};
use millpond_client::mail::Mail;
use millpond_core::{
    duty::Duty,
    ids::device_hash,
    plant::ReportSpec,
    time::{Mono, Span, Timestamp},
};
use millpond_query::ApiError;

use super::{Floor, letter};

const EVERY: Span = Span::from_secs(2);
const RETRY: Span = Span::from_secs(30);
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
                *next = env.now().after(RETRY);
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
        let (now, subject) = (self.plane.env.wall(), format!("reports/{}", report.name));
        let (notes, mut mails, mut outcome) = (self.plane.notes(&subject, "").await?, BTreeMap::new(), Ok(()));
        for receiver in self.receivers(report) {
            let note = notes.iter().find(|note| note.text == receiver.to());
            let mut end = now;
            // A note from the future comes from a wrong clock.
            if let Some(sent) = note.map(|of| Timestamp::from_millis(of.end)).filter(|sent| sent.since(now) < LATE_MAX)
            {
                let periods = self.model().shifts.periods(report.every, sent.max(now.saturating_sub(LATE_MAX)), now);
                let Some(&period) = periods.first().filter(|(_, end)| now.since(*end) >= report.after) else {
                    continue;
                };
                let mail = match mails.remove(&period) {
                    Some(mail) => mail,
                    None => self.mail(report, period, &receiver).await?,
                };
                let Test { delivered, answer, to, .. } =
                    send_mail(&self.plane.env, &self.plane.settings.now().name, &receiver, mail.clone()).await;
                mails.insert(period, mail);
                if !delivered {
                    outcome = Err(ApiError::Failed(format!("{to}: {answer}")));
                    continue;
                }
                end = period.1;
            }
            let (version, text) = (note.map_or(0, |note| note.version + 1), receiver.to());
            self.plane
                .write_note(&subject, &receiver.to(), &Note { version, end: end.as_millis(), text, ..Note::default() })
                .await?;
        }
        outcome
    }

    pub(super) async fn send_example(&self, name: &str) -> Result<Vec<Test>, ApiError> {
        let (plant, now, mut tests) = (self.model(), self.plane.env.wall(), Vec::new());
        let report = plant.spec.reports.iter().find(|report| report.name == name);
        let report = report.ok_or_else(|| ApiError::NotFound(format!("there is no report `{name}`")))?;
        let receivers = self.receivers(report);
        let mut mail = self
            .mail(report, plant.shifts.latest(report.every, now), receivers.first().ok_or(ApiError::Unavailable)?)
            .await?;
        (mail.subject, mail.id) = (format!("Test: {}", mail.subject), format!("test-{}", now.as_millis()));
        for receiver in &receivers {
            tests.push(send_mail(&self.plane.env, &self.plane.settings.now().name, receiver, mail.clone()).await);
        }
        Ok(tests)
    }

    async fn mail(
        &self,
        spec: &ReportSpec,
        (start, end): (Timestamp, Timestamp),
        receiver: &Receiver,
    ) -> Result<Mail, ApiError> {
        let places = spec.place.clone().map(|place| vec![place]);
        let report = self
            .report(ReportQuery {
                places,
                start,
                end,
                by: spec.every,
                view: millpond_query::corrected::View::marking(),
                meter: Default::default(),
            })
            .await?;
        let settings = self.plane.settings.now();
        let site = settings.site().unwrap_or(&settings.name);
        let id = format!("report-{:x}-{}", device_hash(&format!("{site}/{}", spec.name)), end.as_millis());
        Ok(Mail {
            id,
            at: self.plane.env.wall(),
            ..letter::of(&self.model(), spec, &report, site, receiver.console.as_deref())
        })
    }
}
