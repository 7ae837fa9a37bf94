//! Decodes tipb requests strictly. A protobuf decoder skips fields that it does not know, and a plan without one of its
//! fields is another plan, with other rows.
//!
//! Invariant: a request is decoded only if `schema.rs` accepts every field in it, at any depth. A field that is not
//! listed there, such as one that tipb gains later, is refused. The functions are pure and run on the caller's thread.

mod schema;

use prost::Message;
use prost::encoding::{WireType, decode_key, decode_varint};
use proto::tipb::{AnalyzeReq, DagRequest, Expr};

use self::schema::{ANALYZE_REQUEST, DAG_REQUEST, Rule, Schema};
use crate::error::{Error, Result};
use crate::{flags, plan};

/// The deepest nesting of messages, which is also prost's limit.
const MAX_DEPTH: usize = 100;
/// `ScalarFuncSig.DivideReal`, the only division that the store evaluates.
const DIVIDE_REAL: i32 = 211;

/// Fields of `DAGRequest` that are harmless or not depending on the rest of the request.
#[derive(Message)]
struct PlanExtras {
    #[prost(uint64, tag = "1")]
    start_ts_fallback: u64,
    #[prost(uint64, tag = "9")]
    sql_mode: u64,
}

/// The same for `AnalyzeReq`.
#[derive(Message)]
struct AnalyzeExtras {
    #[prost(uint64, tag = "2")]
    start_ts_fallback: u64,
}

/// Decodes the `data` of a coprocessor request that carries a plan. `start_ts` is that of the request.
///
/// # Errors
/// [`Error::Unsupported`] names the first field that the store can neither honour nor ignore. [`Error::Malformed`].
pub fn decode_plan(data: &[u8], start_ts: u64) -> Result<DagRequest> {
    check(&DAG_REQUEST, data, 0)?;
    let (plan, extras) = (decode::<DagRequest>(data)?, decode::<PlanExtras>(data)?);
    check_start_ts(&DAG_REQUEST, start_ts, extras.start_ts_fallback)?;
    if plan.flags & !flags::KNOWN != 0 {
        return Err(unsupported(&format!("DAGRequest.flags with the bits {:#x}", plan.flags & !flags::KNOWN)));
    }
    if flags::division_by_zero_fails(plan.flags, extras.sql_mode)
        && plan.executors.iter().flat_map(plan::expressions).any(divides)
    {
        return Err(unsupported("DAGRequest.sql_mode with ERROR_FOR_DIVISION_BY_ZERO, in a write that divides,"));
    }
    Ok(plan)
}

/// Decodes the `data` of a coprocessor request for statistics. `start_ts` is that of the request.
///
/// # Errors
/// As [`decode_plan`].
pub fn decode_analyze(data: &[u8], start_ts: u64) -> Result<AnalyzeReq> {
    check(&ANALYZE_REQUEST, data, 0)?;
    check_start_ts(&ANALYZE_REQUEST, start_ts, decode::<AnalyzeExtras>(data)?.start_ts_fallback)?;
    decode(data)
}

/// TiKV reads at the fallback only if the request has no timestamp of its own.
fn check_start_ts(schema: &Schema, start_ts: u64, fallback: u64) -> Result<()> {
    if start_ts == 0 && fallback != 0 {
        let name = schema.name;
        return Err(Error::Unsupported(format!(
            "{name}.start_ts_fallback is not supported: set start_ts in the coprocessor request"
        )));
    }
    Ok(())
}

fn divides(expr: &Expr) -> bool {
    expr.sig == DIVIDE_REAL || expr.children.iter().any(divides)
}

fn decode<M: Message + Default>(data: &[u8]) -> Result<M> {
    M::decode(data).map_err(unreadable)
}

/// Checks every field of one encoded message.
fn check(schema: &Schema, mut data: &[u8], depth: usize) -> Result<()> {
    if depth > MAX_DEPTH {
        return Err(unreadable(format!("its messages are nested more than {MAX_DEPTH} deep")));
    }
    while !data.is_empty() {
        let (number, wire_type) = decode_key(&mut data).map_err(unreadable)?;
        let Some((_, field, rule)) = schema.fields.iter().find(|(known, ..)| *known == number) else {
            return Err(unsupported(&format!("the unknown field {number} of {}", schema.name)));
        };
        match (rule, take_value(wire_type, &mut data)?) {
            (Rule::Honoured | Rule::Ignored, _) => {}
            (Rule::Nested(inner), Value::Bytes(bytes)) => check(inner, bytes, depth + 1)?,
            (Rule::Nested(_), Value::Varint(_)) => {
                return Err(unreadable(format!("{}.{field} is not a message", schema.name)));
            }
            (Rule::Only(harmless), Value::Varint(value)) if harmless.contains(&value) => {}
            (Rule::Only(_), Value::Varint(value)) => {
                return Err(unsupported(&format!("{}.{field} = {value}", schema.name)));
            }
            (Rule::Only(_) | Rule::Refused, _) => return Err(unsupported(&format!("{}.{field}", schema.name))),
        }
    }
    Ok(())
}

enum Value<'a> {
    Varint(u64),
    Bytes(&'a [u8]),
}

fn take_value<'a>(wire_type: WireType, data: &mut &'a [u8]) -> Result<Value<'a>> {
    let length = match wire_type {
        WireType::Varint => return decode_varint(data).map(Value::Varint).map_err(unreadable),
        WireType::ThirtyTwoBit => 4,
        WireType::SixtyFourBit => 8,
        WireType::LengthDelimited => usize::try_from(decode_varint(data).map_err(unreadable)?).unwrap_or(usize::MAX),
        WireType::StartGroup | WireType::EndGroup => return Err(unreadable("tipb has no groups")),
    };
    let (bytes, rest) = data.split_at_checked(length).ok_or_else(|| unreadable("truncated field"))?;
    *data = rest;
    Ok(Value::Bytes(bytes))
}

fn unsupported(what: &str) -> Error {
    Error::Unsupported(format!("{what} is not supported: this store serves the plans of TinySQL and TiDB 4.0"))
}

fn unreadable(cause: impl std::fmt::Display) -> Error {
    Error::malformed(format!("cannot decode the request: {cause}"))
}

#[cfg(test)]
mod tests;
