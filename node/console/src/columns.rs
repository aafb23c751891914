//! Column charts, drawn as SVG by `columns.html`. A page with a chart must also show its figures in a table.

/// Size of the drawing in SVG units, see `columns.html`.
const WIDTH: u64 = 1000;
const HEIGHT: u64 = 100;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Columns {
    /// Description for screen readers.
    pub title: String,
    pub columns: Vec<Column>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Column {
    pub label: String,
    pub x: u64,
    pub y: u64,
    pub width: u64,
    pub height: u64,
    /// See `console.css`.
    pub color: usize,
}

impl Columns {
    /// Draws one column for each value. The largest value has the full height.
    pub fn new(title: String, values: impl IntoIterator<Item = (String, u64)>) -> Self {
        let values: Vec<(String, u64)> = values.into_iter().collect();
        let largest = values.iter().map(|(_, value)| *value).max().unwrap_or_default().max(1);
        let step = (WIDTH / (values.len() as u64).max(1)).max(1);
        let column = |(x, (label, value)): (u64, (String, u64))| {
            let share = u128::from(value) * u128::from(HEIGHT) / u128::from(largest);
            // Small values stay visible.
            let height = u64::try_from(share).unwrap_or(HEIGHT).max(value.min(1));
            Column { label, x, y: HEIGHT - height, width: (step * 4 / 5).max(1), height, color: 0 }
        };
        Self { title, columns: (0..).step_by(step as usize).zip(values).map(column).collect() }
    }

    /// Draws the parts of each column on top of each other. Each has a label, a colour and a value.
    pub fn stacked(title: String, stacks: Vec<Vec<(String, usize, u64)>>) -> Self {
        let total = |parts: &[(String, usize, u64)]| {
            parts.iter().fold(0_u64, |sum, (.., value)| sum.saturating_add(*value))
        };
        let outlines = Self::new(title, stacks.iter().map(|parts| (String::new(), total(parts))));
        let mut columns = Vec::new();
        for (outline, parts) in outlines.columns.into_iter().zip(&stacks) {
            let level = |count| {
                (u128::from(total(&parts[..count])) * u128::from(outline.height)
                    / u128::from(total(parts).max(1))) as u64
            };
            for (at, (label, color, _)) in
                parts.iter().enumerate().filter(|(at, _)| level(at + 1) > level(*at))
            {
                columns.push(Column {
                    label: label.clone(),
                    y: HEIGHT - level(at + 1),
                    height: level(at + 1) - level(at),
                    color: *color,
                    ..outline
                });
            }
        }
        Self { title: outlines.title, columns }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_largest_value_has_the_full_height_and_small_ones_are_visible() {
        let drawn = |values: &[u64]| {
            let values = values.iter().map(|value| (String::new(), *value));
            let columns = Columns::new(String::new(), values).columns;
            columns.iter().map(|column| (column.x, column.y, column.height)).collect::<Vec<_>>()
        };
        assert_eq!(
            drawn(&[0, 1, u64::MAX, u64::MAX / 2]),
            [(0, 100, 0), (250, 99, 1), (500, 0, 100), (750, 51, 49)]
        );
        assert_eq!(drawn(&[0]), [(0, 100, 0)]);
        assert!(drawn(&[]).is_empty());
    }
}
