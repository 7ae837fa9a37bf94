//! Queries with a loop for each thing that is looked at.

// lab:begin 5 selection::next_batch  hint="all conditions are computed for all rows"
while let Some(mut batch) = self.from.next_batch()? {
    let mut keep = vec![true; batch.rows];
    for condition in &self.conditions {
        let holds = condition.compute(&batch)?;
        for row in 0..batch.rows {
            keep[row] = keep[row] && holds.is_true(row);
        }
    }
    batch.retain(&keep);
    if batch.rows > 0 {
        return Ok(Some(batch));
    }
}
Ok(None)
// lab:end

// lab:begin 5 top_n::compare  hint="the first difference ends it"
for (at, (_, is_descending)) in self.order.iter().enumerate() {
    let order = one[at].partial_cmp(&other[at]).unwrap_or(Ordering::Equal);
    if order != Ordering::Equal {
        return if *is_descending { order.reverse() } else { order };
    }
}
Ordering::Equal
// lab:end
