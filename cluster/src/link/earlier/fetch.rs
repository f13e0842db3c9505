//! Fetches from the nodes of version 0.4 or earlier, which know no invitation, and gives their records to the intake. It carries
//! out the effects of [`Pull`].

use std::{collections::BTreeMap, sync::Arc};

use millpond_core::{
    ids::{Origin, Seq},
    record::Track,
    time::Mono,
};
use millpond_proto::{
    replication::{FetchEnd, JournalId, RunKey},
    sites::{
        Answer, Question, VERSION,
        earlier::{
            Offers,
            pull::{Pull, Step},
        },
        invitation::Standing,
        policy::class_of,
    },
    wire,
};
use rand::RngExt;
use tokio::sync::mpsc;

use crate::{
    link::{self, host::Host, journals::TIMEOUT},
    transport::SiteLink,
};

struct Fetcher {
    host: Host,
    pull: Pull,
    /// By their numbers as addresses of `pull`.
    suppliers: Vec<Supplier>,
    names: BTreeMap<Origin, String>,
    /// When this node last had all that was offered.
    caught_up_at: Option<Mono>,
}

struct Supplier {
    link: Arc<SiteLink>,
    /// `None` before its first offers.
    offered_at: Option<Mono>,
}

/// `links` brings the connections of such nodes.
pub(crate) async fn run(host: Host, mut links: mpsc::UnboundedReceiver<Arc<SiteLink>>) {
    let env = host.sites.env.clone();
    let seed = env.rng(&format!("pull/{}", host.trusted.site)).random();
    let mut fetcher = Fetcher {
        host,
        pull: Pull::new(0, [], seed),
        suppliers: Vec::new(),
        names: BTreeMap::new(),
        caught_up_at: None,
    };
    loop {
        while let Ok(link) = links.try_recv() {
            fetcher.connect(link);
        }
        match fetcher.pull.step(env.now()) {
            Step::Wait { until } => {
                if let Ok(Some(link)) = env.timeout(until.since(env.now()), links.recv()).await {
                    fetcher.connect(link);
                }
            }
            Step::Look { address } => {
                if fetcher.look(address).await.is_none() {
                    fetcher.ended(address, FetchEnd::Failed);
                }
            }
            Step::Fetch { address, wanted } => {
                let how = fetcher.fetch(address, wanted).await.err().unwrap_or(FetchEnd::Done);
                fetcher.ended(address, how);
            }
        }
    }
}

impl Fetcher {
    fn now(&self) -> Mono {
        self.host.sites.env.now()
    }

    fn connect(&mut self, link: Arc<SiteLink>) {
        let known = self.suppliers.iter().position(|known| known.link.peer == link.peer);
        let supplier = Supplier { link, offered_at: None };
        self.pull.open(known.unwrap_or(self.suppliers.len()));
        match known {
            Some(at) => self.suppliers[at] = supplier,
            None => self.suppliers.push(supplier),
        }
    }

    /// After a failure the node is dialed again, and may have been upgraded by then.
    fn ended(&mut self, address: usize, how: FetchEnd) {
        self.pull.ended(address, self.now(), how);
        if how == FetchEnd::Failed {
            self.suppliers[address].link.close();
            self.pull.close(address);
        }
    }

    async fn look(&mut self, address: usize) -> Option<()> {
        let Host { sites, trusted, intake, .. } = self.host.clone();
        let question = Question::Offers { version: VERSION, revoked: sites.revoked() };
        let answer = link::ask(&sites.env, &self.suppliers[address].link, &question, TIMEOUT).await;
        let Ok(Answer::Offers(Offers { offers, windows, revoked })) = answer else { return None };
        sites.told_of_revocations(&trusted.site, &revoked);
        intake.follow_windows(&trusted.site, &windows);
        // Peers and upgraded nodes bring records too.
        for brought in intake.ledger(&trusted.site).await? {
            for track in Track::ALL {
                for (first, last) in brought.held(track).iter() {
                    self.pull.stored(RunKey {
                        journal_id: brought.journal_id(),
                        track,
                        first: Seq(first),
                        last: Seq(last),
                    });
                }
            }
        }
        self.names.extend(offers.iter().map(|offer| (offer.origin, offer.name.clone())));
        self.pull.offered(address, self.now(), &offers);
        self.suppliers[address].offered_at = Some(self.now());
        self.show(address);
        Some(())
    }

    async fn fetch(&mut self, address: usize, mut wanted: RunKey) -> Result<(), FetchEnd> {
        let env = self.host.sites.env.clone();
        let RunKey { journal_id: JournalId { origin, incarnation }, track, first, last } = wanted;
        let question =
            Question::Range { origin, incarnation, track, first, last, classes: self.host.trusted.take.clone() };
        let asked = env.timeout(TIMEOUT, self.suppliers[address].link.ask(wire::encode(&question))).await;
        let Ok(Ok(mut answers)) = asked else { return Err(FetchEnd::Failed) };
        loop {
            let Ok(Ok(frame)) = env.timeout(TIMEOUT, answers.next()).await else { return Err(FetchEnd::Failed) };
            let Some(frame) = frame else { return Ok(()) };
            self.store(&mut wanted, wire::decode(&frame).map_err(|_| FetchEnd::Failed)?).await?;
            self.show(address);
        }
    }

    /// Stores the next run of a range.
    async fn store(&mut self, wanted: &mut RunKey, answer: Answer) -> Result<(), FetchEnd> {
        let Host { sites, trusted, intake, .. } = &self.host;
        let mut run = match answer {
            Answer::Run(run) => run,
            Answer::Busy { retry_ms } => return Err(FetchEnd::Busy { retry_ms }),
            Answer::Unknown => return Err(FetchEnd::Unknown),
            _ => return Err(FetchEnd::Failed),
        };
        let key = RunKey::of(&run);
        let is_of_lane = (key.journal_id, key.track) == (wanted.journal_id, wanted.track);
        if !is_of_lane || key.first < wanted.first || wanted.last < key.last || !run.is_sound() {
            return Err(FetchEnd::Failed);
        }
        wanted.first = key.last.next();
        run.records.retain(|record| trusted.take.contains(&class_of(record.kind)));
        let name = self.names.get(&run.origin).cloned().unwrap_or_default();
        let taken = sites.metrics.taken.with_label_values(&[&trusted.site]);
        if let Err(why) = intake.take(&trusted.site, name, run, taken).await {
            tracing::warn!(site = trusted.site, why, "records of another site could not be stored");
            self.pull.not_stored(self.now());
            return Err(FetchEnd::Unknown);
        }
        self.pull.stored(key);
        Ok(())
    }

    fn show(&mut self, address: usize) {
        let now = self.now();
        let lag = self.pull.missing();
        if lag == 0 {
            self.caught_up_at = self.suppliers.iter().filter_map(|supplier| supplier.offered_at).max();
        }
        let caught_up_ms = self.caught_up_at.and_then(|at| u32::try_from(now.since(at).as_millis()).ok());
        let standing = Standing { caught_up_ms, lag, ..Standing::default() };
        self.host.with_contact(|contact| contact.hear_earlier(now, self.suppliers[address].link.peer, standing));
    }
}
