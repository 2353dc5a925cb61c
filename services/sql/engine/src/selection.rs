//! Picks some columns out of a row, without copying their values.

use highwater_sql_expr::Value;

/// Distinct positions in a row.
pub(crate) struct Selection {
    /// For each column of the result in turn, where its value is once the earlier ones are in place.
    swaps: Vec<usize>,
}

impl Selection {
    /// `None` if a position comes twice.
    pub fn new(positions: &[usize]) -> Option<Self> {
        let width = positions.iter().max().map_or(0, |last| last + 1);
        let mut order: Vec<_> = (0..width).collect();

        let mut swaps = Vec::new();
        for (to, position) in positions.iter().enumerate() {
            let from = to + order[to..].iter().position(|column| column == position)?;
            order.swap(to, from);
            swaps.push(from);
        }
        Some(Self { swaps })
    }

    /// Leaves only the selected columns in a row, which must have all of them.
    #[inline]
    pub fn apply(&self, row: &mut Vec<Value>) {
        for (to, &from) in self.swaps.iter().enumerate() {
            if from != to {
                row.swap(to, from);
            }
        }
        row.truncate(self.swaps.len());
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn row_of(columns: &[usize]) -> Vec<Value> {
        columns.iter().map(|column| Value::Int64(*column as i64)).collect()
    }

    #[test]
    fn any_distinct_columns_come_out_in_their_order() {
        for number in 0..64 {
            let positions @ [a, b, c] = [number % 4, number / 4 % 4, number / 16];
            let selected = Selection::new(&positions).map(|selection| {
                let mut row = row_of(&[0, 1, 2, 3]);
                selection.apply(&mut row);
                row
            });
            assert_eq!(selected, (a != b && b != c && a != c).then(|| row_of(&positions)));
        }
    }
}
