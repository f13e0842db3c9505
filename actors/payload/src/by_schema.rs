//! Decodes payloads that have a [format](crate::formats), or that bring their schema along.

use bytes::Bytes;
use millpond_core::dead_letter::PayloadFormat;

use crate::{
    Decoded, Delivery, PayloadDecoder, PayloadError,
    documents::Documents,
    formats::{Message, Misfit, PlainRow, Translation, Unresolved, container},
    tape::Tape,
};

impl PayloadDecoder {
    pub(crate) fn by_format(&mut self, name: &str, delivery: &Delivery<'_>, payload: &Bytes) -> Decoded {
        let Some(format) = delivery.conventions.formats().get(name) else {
            let name = crate::name::shown(name);
            return Decoded::rejected(PayloadError::malformed(format!("there is no format `{name}`")));
        };
        let message = match format.message(payload) {
            Ok(message) => message,
            Err(unresolved) => return without_schema(name, unresolved),
        };
        if message.is_json() {
            let delivery = Delivery { format: PayloadFormat::Json, ..*delivery };
            return self.by_content(&delivery, &payload.slice_ref(message.bytes));
        }
        let delivery = &Delivery { declared: Some(message.declared()), ..*delivery };
        let decoded = if message.is_one_object() {
            self.one_object(delivery, &message)
        } else {
            let mut translation = Translation::new(message.bytes.len());
            message.translate(&mut translation).map(|()| self.translated(delivery, &translation))
        };
        decoded.unwrap_or_else(|misfit| misfits(name, &message.with_hint(misfit)))
    }

    fn one_object(&mut self, delivery: &Delivery<'_>, message: &Message<'_>) -> Result<Decoded, Misfit> {
        if self.longer_ways > 0 {
            self.longer_ways -= 1;
        } else if !message.declared().has_unnamed_time()
            && let Ok(rows) = self.rows(delivery, |rows, memory| message.write_row(PlainRow::new(rows, memory.key)))
        {
            return Ok(Decoded { rows, ..Decoded::default() });
        }
        let mut tape = Tape::default();
        message.walk(&mut self.scratch, &mut tape.walked())?;
        self.took_longer = true;
        let mut documents = Documents::new(delivery, &mut self.builder);
        documents.whole(tape.root());
        Ok(documents.decoded())
    }

    pub(crate) fn avro_file(&mut self, delivery: &Delivery<'_>, payload: &[u8]) -> Decoded {
        let mut translation = Translation::new(payload.len());
        match container::walk(payload, &mut translation) {
            Ok(declared) => self.translated(&Delivery { declared: Some(&declared), ..*delivery }, &translation),
            Err(misfit) => {
                Decoded::rejected(PayloadError::malformed(format!("this file of Avro is unreadable: {misfit}")))
            }
        }
    }

    fn translated(&mut self, delivery: &Delivery<'_>, translation: &Translation) -> Decoded {
        self.took_longer = true;
        let mut documents = Documents::new(delivery, &mut self.builder);
        documents.msgpack(&translation.bytes);
        documents.decoded()
    }
}

fn misfits(name: &str, misfit: &Misfit) -> Decoded {
    Decoded::rejected(PayloadError::malformed(format!("the message does not fit the format `{name}`: {misfit}")))
}

#[cold]
fn without_schema(name: &str, unresolved: Unresolved) -> Decoded {
    let lacks = |id: u32, why: &str| {
        let detail = format!("the format `{name}` lacks the schema {id} of its registry: {why}");
        Decoded::rejected(PayloadError::malformed(detail))
    };
    match unresolved {
        Unresolved::Misfit(misfit) => misfits(name, &misfit),
        Unresolved::Failed(id, failure) => Decoded { is_outage: failure.is_outage, ..lacks(id, &failure.why) },
        Unresolved::Unfetched(unfetched) => {
            let decoded = lacks(unfetched.id, "it has not been asked yet");
            Decoded { unfetched: Some(unfetched), is_outage: true, ..decoded }
        }
    }
}
