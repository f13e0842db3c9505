//! OPC UA PubSub, part 14, in JSON: a network message contains messages of several writers, each with a payload of
//! named fields.

use super::{Frame, envelope};
use crate::{
    PayloadError,
    sheet::{Output, Sheet},
    tape::View,
};

pub(super) fn is_message(view: View<'_>) -> bool {
    view.get("MessageType").and_then(View::text).is_some_and(|kind| kind.starts_with("ua-"))
        || view.get("PublisherId").is_some()
}

pub(super) fn read<'t>(
    view: View<'t>,
    messages: View<'t>,
    frame: Frame<'t>,
    sheet: &mut Sheet<'t>,
    out: &mut Output<'_>,
) -> Result<(), PayloadError> {
    let named = |view: View<'t>, key: &str| view.get(key).and_then(View::field);
    let around = Frame { device: named(view, "PublisherId").or(frame.device), ..frame };
    let mut each = |message: View<'t>| {
        let Some(fields) = message.get("Payload") else {
            // Publishers may omit the head of a message: then the message is the payload. A head without a payload is a
            // keep-alive.
            let is_keep_alive = message.get("MessageType").is_some() || message.get("DataSetWriterId").is_some();
            return if is_keep_alive { Ok(()) } else { read_fields(message, around, sheet, out) };
        };
        let writer = named(message, "DataSetWriterName").or_else(|| named(message, "DataSetWriterId"));
        let time = envelope::best_time(message).or(around.time);
        read_fields(fields, Frame { time, scope: writer.or(around.scope), ..around }, sheet, out)
    };
    if messages.is_object() { each(messages) } else { messages.items().try_for_each(each) }
}

fn read_fields<'t>(
    fields: View<'t>,
    frame: Frame<'t>,
    sheet: &mut Sheet<'t>,
    out: &mut Output<'_>,
) -> Result<(), PayloadError> {
    // A delta frame may be empty.
    if fields.entries().next().is_none() { Ok(()) } else { super::read(fields, frame, sheet, out) }
}
