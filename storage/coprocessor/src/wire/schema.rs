//! Every field of tipb's request messages, and what the store does with it.
//!
//! `docs/reference/compatibility/queries.md` says why each ignored field is harmless.

use self::Rule::{Honoured, Ignored, Nested, Only, Refused};

/// What the store does with a field.
pub(super) enum Rule {
    /// The executors read it, and refuse the values that they do not support.
    Honoured,
    /// It is a message whose own fields are checked.
    Nested(&'static Schema),
    /// No value of it changes the rows.
    Ignored,
    /// Only these values are harmless. Go clients encode many fields even when they are zero.
    Only(&'static [u64]),
    /// A request that has it is refused.
    Refused,
}

/// A message: the number, name and rule of each field.
pub(super) struct Schema {
    pub name: &'static str,
    pub fields: &'static [(u32, &'static str, Rule)],
}

/// The values of `AggFunctionMode` in which an aggregate's input is rows, not partial results.
const COMPLETE_MODE: u64 = 0;
const PARTIAL_1_MODE: u64 = 2;

pub(super) static DAG_REQUEST: Schema = Schema {
    name: "DAGRequest",
    fields: &[
        (1, "start_ts_fallback", Ignored),
        (2, "executors", Nested(&EXECUTOR)),
        (3, "time_zone_offset", Honoured),
        (4, "flags", Honoured),
        (5, "output_offsets", Honoured),
        (6, "collect_range_counts", Ignored),
        (7, "max_warning_count", Ignored),
        (8, "encode_type", Ignored),
        (9, "sql_mode", Ignored),
        (11, "time_zone_name", Honoured),
        (12, "collect_execution_summaries", Honoured),
        (13, "max_allowed_packet", Ignored),
        (14, "chunk_memory_layout", Ignored),
        (15, "is_rpn_expr", Only(&[0])),
        (16, "user", Ignored),
        (17, "root_executor", Refused),
        (18, "force_encode_type", Only(&[0])),
        (19, "div_precision_increment", Ignored),
        (20, "intermediate_output_channels", Refused),
    ],
};

static EXECUTOR: Schema = Schema {
    name: "Executor",
    fields: &[
        (1, "tp", Honoured),
        (2, "tbl_scan", Nested(&TABLE_SCAN)),
        (3, "idx_scan", Nested(&INDEX_SCAN)),
        (4, "selection", Nested(&SELECTION)),
        (5, "aggregation", Nested(&AGGREGATION)),
        (6, "topN", Nested(&TOP_N)),
        (7, "limit", Nested(&LIMIT)),
        (8, "exchange_receiver", Refused),
        (9, "join", Refused),
        (10, "executor_id", Ignored),
        (11, "kill", Refused),
        (12, "exchange_sender", Refused),
        (13, "Projection", Refused),
        (14, "partition_table_scan", Refused),
        (15, "sort", Refused),
        (16, "window", Refused),
        (17, "fine_grained_shuffle_stream_count", Only(&[0])),
        (18, "fine_grained_shuffle_batch_size", Only(&[0])),
        (19, "expand", Refused),
        (20, "expand2", Refused),
        (21, "broadcast_query", Refused),
        (22, "cte_sink", Refused),
        (23, "cte_source", Refused),
        (24, "index_lookup", Refused),
        (25, "parent_idx", Refused),
        (26, "explain_for_connection", Refused),
    ],
};

static TABLE_SCAN: Schema = Schema {
    name: "TableScan",
    fields: &[
        (1, "table_id", Ignored),
        (2, "columns", Nested(&COLUMN_INFO)),
        (3, "desc", Honoured),
        (4, "primary_column_ids", Refused),
        (5, "next_read_engine", Ignored),
        (6, "ranges", Refused),
        (7, "primary_prefix_column_ids", Refused),
        (8, "keep_order", Ignored),
        (9, "is_fast_scan", Ignored),
        (10, "pushed_down_filter_conditions", Refused),
        (11, "runtime_filter_list", Refused),
        (12, "max_wait_time_ms", Ignored),
        (13, "deprecated_ann_query", Refused),
        (14, "used_columnar_indexes", Refused),
    ],
};

static INDEX_SCAN: Schema = Schema {
    name: "IndexScan",
    fields: &[
        (1, "table_id", Ignored),
        (2, "index_id", Ignored),
        (3, "columns", Nested(&COLUMN_INFO)),
        (4, "desc", Honoured),
        (5, "unique", Honoured),
        (6, "primary_column_ids", Refused),
        (7, "fts_query_info", Refused),
        (8, "tici_vector_query_info", Refused),
    ],
};

static SELECTION: Schema = Schema {
    name: "Selection",
    fields: &[(1, "conditions", Nested(&EXPR)), (2, "rpn_conditions", Refused), (3, "child", Refused)],
};

static AGGREGATION: Schema = Schema {
    name: "Aggregation",
    fields: &[
        (1, "group_by", Nested(&EXPR)),
        (2, "agg_func", Nested(&EXPR)),
        (3, "streamed", Ignored),
        (4, "rpn_group_by", Refused),
        (5, "rpn_agg_func", Refused),
        (6, "child", Refused),
        (7, "pre_agg_mode", Ignored),
    ],
};

static TOP_N: Schema = Schema {
    name: "TopN",
    fields: &[
        (1, "order_by", Nested(&BY_ITEM)),
        (2, "limit", Honoured),
        (3, "child", Refused),
        (4, "partition_by", Refused),
    ],
};

static LIMIT: Schema = Schema {
    name: "Limit",
    fields: &[
        (1, "limit", Honoured),
        (2, "child", Refused),
        (3, "partition_by", Refused),
        (4, "truncate_key_expr", Refused),
    ],
};

static BY_ITEM: Schema =
    Schema { name: "ByItem", fields: &[(1, "expr", Nested(&EXPR)), (2, "desc", Honoured), (3, "rpn_expr", Refused)] };

static EXPR: Schema = Schema {
    name: "Expr",
    fields: &[
        (1, "tp", Honoured),
        (2, "val", Honoured),
        (3, "children", Nested(&EXPR)),
        (4, "sig", Honoured),
        (5, "field_type", Nested(&FIELD_TYPE)),
        (6, "rpn_args_len", Only(&[0])),
        (7, "has_distinct", Honoured),
        (8, "order_by", Refused),
        (9, "aggFuncMode", Only(&[COMPLETE_MODE, PARTIAL_1_MODE])),
    ],
};

static FIELD_TYPE: Schema = Schema {
    name: "FieldType",
    fields: &[
        (1, "tp", Honoured),
        (2, "flag", Honoured),
        (3, "flen", Ignored),
        (4, "decimal", Ignored),
        (5, "collate", Honoured),
        (6, "charset", Ignored),
        (7, "elems", Ignored),
        (8, "array", Only(&[0])),
    ],
};

static COLUMN_INFO: Schema = Schema {
    name: "ColumnInfo",
    fields: &[
        (1, "column_id", Honoured),
        (2, "tp", Honoured),
        (3, "collation", Honoured),
        (4, "columnLen", Ignored),
        (5, "decimal", Ignored),
        (6, "flag", Honoured),
        (7, "elems", Ignored),
        (8, "default_val", Honoured),
        (21, "pk_handle", Honoured),
        (22, "array", Only(&[0])),
    ],
};

pub(super) static ANALYZE_REQUEST: Schema = Schema {
    name: "AnalyzeReq",
    fields: &[
        (1, "tp", Honoured),
        (2, "start_ts_fallback", Ignored),
        (3, "flags", Ignored),
        (4, "time_zone_offset", Ignored),
        (5, "idx_req", Nested(&ANALYZE_INDEX)),
        (6, "col_req", Nested(&ANALYZE_COLUMNS)),
    ],
};

static ANALYZE_INDEX: Schema = Schema {
    name: "AnalyzeIndexReq",
    fields: &[
        (1, "bucket_size", Honoured),
        (2, "num_columns", Honoured),
        (3, "cmsketch_depth", Honoured),
        (4, "cmsketch_width", Honoured),
        (5, "sample_size", Ignored),
        (6, "sketch_size", Ignored),
        (7, "top_n_size", Ignored),
        (8, "version", Only(&[0, 1])),
    ],
};

static ANALYZE_COLUMNS: Schema = Schema {
    name: "AnalyzeColumnsReq",
    fields: &[
        (1, "bucket_size", Honoured),
        (2, "sample_size", Honoured),
        (3, "sketch_size", Honoured),
        (4, "columns_info", Nested(&COLUMN_INFO)),
        (5, "cmsketch_depth", Honoured),
        (6, "cmsketch_width", Honoured),
        (7, "primary_column_ids", Refused),
        (8, "version", Only(&[0, 1])),
        (9, "primary_prefix_column_ids", Refused),
        (10, "column_groups", Refused),
        (11, "sample_rate", Ignored),
        (12, "ndv_rate", Ignored),
    ],
};
