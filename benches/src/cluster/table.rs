//! Formats the results as a table: each figure with that of a compared program in the same run, and with its target.
//! Adds facts about the machine.

use std::fmt::Write;

/// One figure, with its comparison and target.
#[derive(Clone, Debug)]
pub struct Row {
    /// Description of the measurement.
    pub what: String,
    /// Name of the figure, with its unit.
    pub figure: &'static str,
    /// Figure of Shoal.
    pub shoal: f64,
    /// Name and figure of the compared program.
    pub compared: Option<(&'static str, f64)>,
    /// Smallest and largest ratio of single rounds.
    spread: Option<(f64, f64)>,
    pub target: Option<Target>,
}

/// Target for a figure.
#[derive(Clone, Copy, Debug)]
pub enum Target {
    /// Minimum ratio of Shoal's figure to the compared one.
    MinRatio(f64),
    /// Maximum ratio of Shoal's figure to the compared one.
    MaxRatio(f64),
    /// Maximum of Shoal's figure.
    Max(f64),
    /// Minimum of Shoal's figure.
    Min(f64),
}

impl Row {
    /// Creates a row without a comparison and a target.
    pub fn new(what: impl Into<String>, figure: &'static str, ours: f64) -> Self {
        Self { what: what.into(), figure, shoal: ours, compared: None, spread: None, target: None }
    }

    /// Creates a row with the medians of rounds that were measured in turn. `theirs` is empty if `name` is missing.
    pub fn of_rounds(
        what: &str,
        figure: &'static str,
        ours: &[f64],
        name: &'static str,
        theirs: &[f64],
    ) -> Self {
        let row = Self::new(what, figure, median(ours));
        let ratios: Vec<_> = ours.iter().zip(theirs).map(|(ours, theirs)| ours / theirs).collect();
        let spread = (ratios.len() > 1).then(|| (percentile(&ratios, 0.0), percentile(&ratios, 100.0)));
        Self { spread, compared: (!theirs.is_empty()).then(|| (name, median(theirs))), ..row }
    }

    /// Adds the figure of a compared program.
    #[must_use]
    pub fn compared_with(self, name: &'static str, figure: f64) -> Self {
        Self { compared: Some((name, figure)), ..self }
    }

    #[must_use]
    pub fn target(self, target: Target) -> Self {
        Self { target: Some(target), ..self }
    }

    fn ratio(&self) -> Option<f64> {
        self.compared.map(|(_, figure)| self.shoal / figure)
    }

    /// Returns the row in Markdown.
    pub fn line(&self) -> String {
        let peer =
            self.compared.map_or("–".into(), |(name, figure)| format!("{name} {}", format_figure(figure)));
        let mut ratio = self.ratio().map_or("–".into(), format_figure);
        if let Some((least, most)) = self.spread {
            ratio = format!("{ratio} ({} to {})", format_figure(least), format_figure(most));
        }
        let (target, met) = match self.target {
            None => ("–".into(), "–"),
            Some(Target::MinRatio(least)) => {
                let met = self.ratio().is_some_and(|ratio| ratio >= least);
                (format!("ratio ≥ {least}"), if met { "yes" } else { "NO" })
            }
            Some(Target::MaxRatio(most)) => {
                let met = self.ratio().is_some_and(|ratio| ratio <= most);
                (format!("ratio ≤ {most}"), if met { "yes" } else { "NO" })
            }
            Some(Target::Max(most)) => (format!("≤ {most}"), if self.shoal <= most { "yes" } else { "NO" }),
            Some(Target::Min(least)) => {
                (format!("≥ {least}"), if self.shoal >= least { "yes" } else { "NO" })
            }
        };
        let (what, figure, ours) = (&self.what, self.figure, format_figure(self.shoal));
        format!("| {what} | {figure} | {ours} | {peer} | {ratio} | {target} | {met} |")
    }
}

/// Returns the table in Markdown, after facts about the machine and before the notes.
pub fn table(rows: &[Row], notes: &[String]) -> String {
    let mut out = format!("# Shoal, several nodes\n\n{}\n\n", machine());
    out.push_str(
        "| What | Figure | Shoal | Peer | Shoal/peer | Target | Met |\n|---|---|---|---|---|---|---|\n",
    );
    for row in rows {
        out.push_str(&row.line());
        out.push('\n');
    }
    for note in notes {
        // Writing to a string cannot fail.
        let _ = write!(out, "\n- {note}");
    }
    out.push('\n');
    out
}

fn machine() -> String {
    let read = |path| std::fs::read_to_string(path).unwrap_or_default();
    let cores = std::thread::available_parallelism().map_or(1, usize::from);
    let memory = read("/proc/meminfo");
    let kib = memory.split_ascii_whitespace().nth(1).and_then(|kib| kib.parse::<u64>().ok()).unwrap_or(0);
    let linux = read("/proc/sys/kernel/osrelease");
    let load = read("/proc/loadavg");
    format!(
        "{cores} cores, {} GiB, Linux {}; load before the end of the run {}. Nodes and clients share the cores.",
        kib >> 20,
        linux.trim(),
        load.split_ascii_whitespace().next().unwrap_or("?"),
    )
}

fn format_figure(figure: f64) -> String {
    match figure {
        figure if figure >= 100.0 => format!("{figure:.0}"),
        figure if figure >= 10.0 => format!("{figure:.1}"),
        figure => format!("{figure:.2}"),
    }
}

/// Median; 0 without figures.
pub fn median(figures: &[f64]) -> f64 {
    percentile(figures, 50.0)
}

/// Nearest-rank percentile; 0 without figures.
pub fn percentile(figures: &[f64], percent: f64) -> f64 {
    let mut sorted = figures.to_vec();
    sorted.sort_unstable_by(f64::total_cmp);
    let rank = (percent / 100.0 * sorted.len() as f64).ceil() as usize;
    sorted.get(rank.saturating_sub(1)).copied().unwrap_or(0.0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_row_says_whether_its_target_is_met() {
        let row =
            Row::new("writes", "per s", 900.0).compared_with("etcd", 1000.0).target(Target::MinRatio(1.0));
        assert_eq!(row.line(), "| writes | per s | 900 | etcd 1000 | 0.90 | ratio ≥ 1 | NO |");
        let row = Row::new("gap", "s", 1.5).target(Target::Max(2.0));
        assert_eq!(row.line(), "| gap | s | 1.50 | – | – | ≤ 2 | yes |");
        let row = Row::of_rounds("gap", "s", &[1.0, 2.0, 6.0], "etcd", &[2.0, 2.0, 3.0]);
        assert_eq!(row.line(), "| gap | s | 2.00 | etcd 2.00 | 1.00 (0.50 to 2.00) | – | – |");
    }

    #[test]
    fn percentiles_are_those_of_the_nearest_rank() {
        assert_eq!(percentile(&[3.0, 1.0, 2.0], 99.0), 3.0);
        assert_eq!(median(&[3.0, 1.0, 2.0]), 2.0);
        assert_eq!(median(&[]), 0.0);
    }
}
