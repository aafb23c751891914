//! Bars, drawn as SVG by `bar.html`. A page with a bar must also show its figures as text.

/// Full width of a bar in SVG units.
const WIDTH: u64 = 1000;
/// Number of colours, which the parts use in turn (`console.css`).
const COLORS: usize = 4;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Bar {
    /// Description for screen readers.
    pub title: String,
    pub parts: Vec<BarPart>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BarPart {
    pub label: String,
    pub start: u64,
    pub width: u64,
    pub color: usize,
}

impl Bar {
    /// Draws the values of `parts` beside each other. The whole width stands for `total`.
    pub fn new(title: String, total: u64, parts: impl IntoIterator<Item = (String, u64)>) -> Self {
        let (mut sum, mut start, mut drawn) = (0_u128, 0, Vec::new());
        for (at, (label, value)) in parts.into_iter().enumerate() {
            // Rounding each end instead of each width leaves no gap after the last part.
            sum += u128::from(value);
            let end = sum * u128::from(WIDTH) / u128::from(total.max(1));
            let end = u64::try_from(end).unwrap_or(WIDTH).min(WIDTH);
            drawn.push(BarPart { label, start, width: end - start, color: at % COLORS });
            start = end;
        }
        Self { title, parts: drawn }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parts_stand_beside_each_other_and_never_leave_the_bar() {
        let bar = |total, values: &[u64]| {
            let parts = values.iter().map(|value| (String::new(), *value));
            let bar = Bar::new(String::new(), total, parts);
            bar.parts.iter().map(|part| (part.start, part.width)).collect::<Vec<_>>()
        };
        assert_eq!(bar(200, &[50, 100]), [(0, 250), (250, 500)]);
        assert_eq!(bar(1, &[u64::MAX, 5]), [(0, 1000), (1000, 0)]);
        assert_eq!(bar(0, &[0]), [(0, 0)]);
    }
}
