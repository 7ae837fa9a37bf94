//! Shortens the region table of `status` to a terminal's screen.
//!
//! Invariants: only regions are left out, those with problems last, and the text says how many there are.

use std::collections::BTreeMap;

use super::{Cell, List, Output};
use crate::ctl::HealthReport;

impl Output {
    /// Like [`Output::to_terminal_text`], for the output of `status`: with as many regions as `fits` accepts, and at
    /// least one.
    pub fn to_status_screen(&self, health: &HealthReport, fits: impl Fn(&str) -> bool) -> String {
        self.fit_regions(&health.region_problems(), fits)
    }

    /// `problems` has the rank and the kind of each region's worst problem.
    fn fit_regions(&self, problems: &BTreeMap<u64, (usize, &str)>, fits: impl Fn(&str) -> bool) -> String {
        let Self::Page(parts) = self else { return self.to_terminal_text() };
        let found = parts.iter().enumerate().find_map(|(at, part)| match part {
            ("regions", Self::List(list)) if list.rows.len() > 1 => Some((at, list)),
            _ => None,
        });
        let whole = self.to_terminal_text();
        let Some((at, list)) = found.filter(|_| !fits(&whole)) else { return whole };

        let problem = |row: &[Cell]| problems.get(&row[0].value.as_u64()?);
        let mut rows: Vec<&Vec<Cell>> = list.rows.iter().collect();
        rows.sort_by_key(|row| problem(row).map_or(usize::MAX, |(rank, _)| *rank));
        let (total, troubled) = (rows.len(), rows.partition_point(|row| problem(row).is_some()));
        let screen = |count: usize| {
            let shown = &rows[..count];
            let (columns, headings) = (list.columns.clone(), list.headings.clone());
            let mut table = Self::List(List { columns, headings, rows: shown.iter().copied().cloned().collect() });
            let mut summary = format!("{count} of {total} regions");
            if troubled > 0 {
                let kinds = shown.iter().map(|row| problem(row).map_or_else(Cell::none, |(_, kind)| (*kind).into()));
                table = table.with_column("problem", kinds.collect());
                summary += &format!(", {troubled} with problems first");
            }
            let text = |(index, (_, part)): (usize, &(&str, Self))| match index == at {
                true => format!("{} {summary}; for all: tinykv-ctl region list\n", table.to_terminal_text()),
                false => part.to_terminal_text(),
            };
            parts.iter().enumerate().map(text).collect::<Vec<_>>().join("\n")
        };
        (2..total).map(screen).take_while(|text| fits(text)).last().unwrap_or_else(|| screen(1))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn status(regions: u64) -> Output {
        let list = Output::list(["region", "range"], (1..=regions).map(|id| [id.into(), "r".into()]));
        Output::Page(vec![("cluster", Output::words("head")), ("regions", list), ("problems", Output::words("tail"))])
    }

    fn height(lines: usize) -> impl Fn(&str) -> bool {
        move |text| text.lines().count() <= lines
    }

    #[test]
    fn the_worst_regions_come_first_and_the_rest_is_counted() {
        let problems = BTreeMap::from([(7, (1, "mild")), (4999, (0, "grave")), (9999, (0, "merged away"))]);
        let expected = [
            "head",
            "",
            " REGION  PROBLEM  RANGE",
            "   4999  grave    r",
            "      7  mild     r",
            "      1  -        r",
            " 3 of 5000 regions, 2 with problems first; for all: tinykv-ctl region list",
            "",
            "tail",
        ];
        assert_eq!(Vec::from_iter(status(5000).fit_regions(&problems, height(9)).lines()), expected);
    }

    #[test]
    fn only_a_status_that_is_too_long_loses_regions_and_nothing_else() {
        let screen = |lines| status(10).fit_regions(&BTreeMap::new(), height(lines));
        assert_eq!(screen(15), status(10).to_text());
        assert!(screen(14).contains(" 8 of 10 regions; "), "{}", screen(14));
        assert!(screen(0).contains(" 1 of 10 regions; ") && screen(0).ends_with("tail\n"), "{}", screen(0));
    }
}
