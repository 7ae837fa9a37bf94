//! Messages in a program's own format. Each travels as the `context` of a `Message` whose type does not exist.

use raft_interface::eraftpb::Message;
use serde_json::Value;

use crate::failure::printable;

const OPAQUE: i32 = -1;

pub fn wrap(to: u64, body: &Value) -> Message {
    Message { msg_type: OPAQUE, to, context: body.to_string().into(), ..Message::default() }
}

pub fn body(message: &Message) -> Option<Value> {
    (message.msg_type == OPAQUE)
        .then(|| serde_json::from_slice(&message.context).expect("invariant: `wrap` wrote JSON"))
}

/// An opaque message as one line of text, or `None` for any other message.
pub fn describe(message: &Message) -> Option<String> {
    body(message).map(|body| printable(text(&body).as_bytes()))
}

/// Reports cut long lines off, so names come first, nested values last, and zeros not at all.
fn text(value: &Value) -> String {
    match value {
        Value::String(text) => text.clone(),
        Value::Array(items) => format!("[{}]", Vec::from_iter(items.iter().map(text)).join(", ")),
        Value::Object(fields) => {
            let mut fields = Vec::from_iter(fields.iter().filter(|(_, it)| !it.is_null() && **it != 0));
            fields.sort_by_key(|(_, it)| (it.is_array() || it.is_object(), !it.is_string()));
            let fields = Vec::from_iter(fields.iter().map(|(name, it)| format!("{name} {}", text(it))));
            format!("{{{}}}", fields.join(", "))
        }
        other => other.to_string(),
    }
}

#[test]
fn a_body_arrives_unchanged_and_is_shown_as_plain_text() {
    let sent = serde_json::json!({"entries": [{"data": "\u{1b}\n"}], "index": 0, "term": u64::MAX, "type": "Append"});
    assert_eq!(body(&wrap(2, &sent)).as_ref(), Some(&sent));
    let shown = "{type Append, term 18446744073709551615, entries [{data \u{fffd}\u{fffd}}]}";
    assert_eq!(describe(&wrap(2, &sent)).unwrap(), shown);
    assert_eq!(describe(&Message::default()), None);
}
