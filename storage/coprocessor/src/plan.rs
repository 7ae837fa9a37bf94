//! A request becomes a chain of operators, and what comes out of it an answer.

use proto::coprocessor::KeyRange;
use proto::tipb::{Chunk, DagRequest, ExecType, Executor, ExecutorExecutionSummary, Expr, SelectResponse};

use crate::batch::{CELL, MEMORY, ROWS, Type};
use crate::datum;
use crate::error::{Error, Result};
use crate::expression::{Expression, Scope};
use crate::operators::{Aggregation, Counted, Limit, Operator, Produced, Selection, TopN};
use crate::scan::{Scan, Source};
use crate::zone::Zone;

/// Rows of a chunk, as SQL layers expect them.
const CHUNK: usize = 64;
/// Bytes of them for which no room is taken yet, and one value.
const PIECE: usize = 64 << 10;
/// Steps of a plan, at the most. Each calls the one before it, on the same stack; SQL layers send a handful.
const STEPS: usize = 64;

/// What comes next in a plan, with the types of its columns.
type Chain<'a> = (Box<dyn Operator + 'a>, Vec<Type>);

/// Carries a plan out over ranges of `source`. `take` is asked for room before much more of the answer is kept.
///
/// A plan from a client must be decoded with [`decode_plan`](crate::wire::decode_plan), which refuses the fields that
/// [`DagRequest`] lacks.
///
/// # Errors
/// Those of [`Error`], except that a statement's failure is an answer as well.
pub fn run<S: Source>(
    plan: &DagRequest,
    ranges: Vec<KeyRange>,
    source: &S,
    take: impl Fn(usize) -> Result<()>,
) -> Result<SelectResponse> {
    match answer(plan, ranges, source, take) {
        Err(Error::Statement { code, message }) => {
            Ok(SelectResponse { error: Some(proto::tipb::Error { code, msg: message }), ..Default::default() })
        }
        answer => answer,
    }
}

fn answer<S: Source>(
    plan: &DagRequest,
    ranges: Vec<KeyRange>,
    source: &S,
    take: impl Fn(usize) -> Result<()>,
) -> Result<SelectResponse> {
    let ((mut last, types), produced) = chain(plan, ranges, source)?;
    let wanted: Vec<usize> = plan.output_offsets.iter().map(|offset| *offset as usize).collect();
    if wanted.iter().any(|offset| *offset >= types.len()) {
        return Err(Error::malformed("output offset is out of range"));
    }
    let (mut chunks, mut written, mut taken, mut count) = (Vec::new(), Vec::new(), 0, 0);
    let mut finish = |written: &mut Vec<u8>, taken: usize| {
        take(written.len() - taken)?;
        chunks.push(Chunk { rows_data: std::mem::take(written).into() });
        Ok::<_, Error>(())
    };
    while let Some(batch) = last.next_batch()? {
        for row in 0..batch.rows {
            for at in &wanted {
                datum::encode(&batch.columns[*at].get(row, types[*at]), &mut written);
                // A row may be as large as a plan wants it.
                if written.len() - taken > PIECE {
                    take(written.len() - taken)?;
                    taken = written.len();
                }
            }
            count += 1;
            if count % CHUNK == 0 {
                finish(&mut written, std::mem::take(&mut taken))?;
            }
        }
    }
    if !written.is_empty() {
        finish(&mut written, taken)?;
    }
    let asked = produced.iter().filter(|_| plan.collect_execution_summaries);
    Ok(SelectResponse { chunks, execution_summaries: asked.map(summary).collect(), ..Default::default() })
}

/// Nothing here looks at a clock, so it is said that no time has passed.
fn summary(produced: &Produced) -> ExecutorExecutionSummary {
    let (rows, batches) = produced.get();
    ExecutorExecutionSummary {
        time_processed_ns: Some(0),
        num_produced_rows: Some(rows),
        num_iterations: Some(batches),
    }
}

fn chain<'a, S: Source>(plan: &DagRequest, ranges: Vec<KeyRange>, source: &'a S) -> Result<(Chain<'a>, Vec<Produced>)> {
    let (first, others) = plan.executors.split_first().ok_or_else(|| Error::malformed("the plan has no scan"))?;
    if plan.executors.len() > STEPS {
        return Err(Error::Unsupported(format!("plans of more than {STEPS} executors are not supported")));
    }
    let missing = || Error::malformed("an executor lacks a required field");
    let scan = match ExecType::try_from(first.tp) {
        Ok(ExecType::TypeTableScan) => Scan::table(source, ranges, first.tbl_scan.as_ref().ok_or_else(missing)?)?,
        Ok(ExecType::TypeIndexScan) => Scan::index(source, ranges, first.idx_scan.as_ref().ok_or_else(missing)?)?,
        _ => return Err(unsupported(first)),
    };
    let (types, scan) = (scan.types(), scan.with_rows(rows_at_a_time(plan)));
    let mut all = Vec::new();
    let mut counted = |(from, types): Chain<'a>| -> Chain<'a> {
        let produced = Produced::default();
        all.push(produced.clone());
        (Box::new(Counted { from, produced }), types)
    };
    let scan = counted((Box::new(scan), types));
    let zone = Zone::of(plan);
    let last = others.iter().try_fold(scan, |chain, next| follow(chain, next, zone, plan.flags).map(&mut counted))?;
    Ok((last, all))
}

/// So many that everything that the plan computes of them fits into [`MEMORY`], and no more than a limit that
/// directly follows the scan.
fn rows_at_a_time(plan: &DagRequest) -> usize {
    let columns = plan.executors.iter().map(columns).sum::<usize>();
    let limit = plan.executors.get(1).and_then(|step| step.limit.as_ref()).map_or(u64::MAX, |step| step.limit);
    (MEMORY / CELL / columns.max(1)).clamp(1, limit.clamp(1, ROWS as u64) as usize)
}

/// The columns that a step reads and computes, those in between included.
fn columns(step: &Executor) -> usize {
    fn all(expr: &Expr) -> usize {
        1 + expr.children.iter().map(all).sum::<usize>()
    }
    let read =
        step.tbl_scan.iter().map(|scan| scan.columns.len()).chain(step.idx_scan.iter().map(|scan| scan.columns.len()));
    read.sum::<usize>() + expressions(step).map(all).sum::<usize>()
}

pub(crate) fn expressions(step: &Executor) -> impl Iterator<Item = &Expr> {
    let conditions = step.selection.iter().flat_map(|selection| &selection.conditions);
    let groups =
        step.aggregation.iter().flat_map(|aggregation| aggregation.agg_func.iter().chain(&aggregation.group_by));
    let order = step.top_n.iter().flat_map(|top_n| &top_n.order_by).filter_map(|by| by.expr.as_ref());
    conditions.chain(groups).chain(order)
}

fn follow<'a>((from, types): Chain<'a>, next: &Executor, zone: Option<Zone>, flags: u64) -> Result<Chain<'a>> {
    let scope = Scope { columns: &types, zone };
    let missing = || Error::malformed("an executor lacks a required field");
    Ok(match ExecType::try_from(next.tp) {
        Ok(ExecType::TypeSelection) => {
            let conditions = &next.selection.as_ref().ok_or_else(missing)?.conditions;
            let condition = |condition| Expression::new(condition, scope)?.into_condition(flags);
            let conditions = conditions.iter().map(condition).collect::<Result<_>>()?;
            (
                Box::new(Selection {
                    from,
                    conditions,
                    // lab:begin FIELDS Selection::initial  hint="the initial values of your own fields"
                    // lab:end
                }),
                types,
            )
        }
        Ok(ExecType::TypeLimit) => {
            (
                Box::new(Limit {
                    from,
                    left: next.limit.as_ref().ok_or_else(missing)?.limit,
                    // lab:begin FIELDS Limit::initial  hint="the initial values of your own fields"
                    // lab:end
                }),
                types,
            )
        }
        Ok(ExecType::TypeTopN) => {
            let plan = next.top_n.as_ref().ok_or_else(missing)?;
            let by = |by: &proto::tipb::ByItem| {
                Ok((Expression::new(by.expr.as_ref().ok_or_else(missing)?, scope)?.comparable()?, by.desc))
            };
            let order = plan.order_by.iter().map(by).collect::<Result<_>>()?;
            let limit = usize::try_from(plan.limit).unwrap_or(usize::MAX);
            (
                Box::new(TopN {
                    from,
                    order,
                    limit,
                    types: types.clone(),
                    // lab:begin FIELDS TopN::initial  hint="the initial values of your own fields"
                    // lab:end
                }),
                types,
            )
        }
        Ok(ExecType::TypeAggregation | ExecType::TypeStreamAgg) => {
            let aggregation = Aggregation::new(from, next.aggregation.as_ref().ok_or_else(missing)?, scope)?;
            let types = aggregation.types();
            (Box::new(aggregation), types)
        }
        _ => return Err(unsupported(next)),
    })
}

fn unsupported(executor: &Executor) -> Error {
    Error::Unsupported(format!("executors of type {} are not supported at this position in a plan", executor.tp))
}
