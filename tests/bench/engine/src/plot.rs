//! Plots the cost against the number of nodes, for a terminal.
//!
//! Owns the plot. Both axes are logarithmic, so a power of N is a straight line. The exponent is
//! printed beside it.

use ratatui::buffer::Buffer;
use ratatui::layout::{Constraint, Rect};
use ratatui::symbols::Marker;
use ratatui::widgets::{Axis, Chart, Dataset, GraphType, LegendPosition, Widget};
use std::time::Duration;

use crate::figures::ClusterFigures;

const PLOT_AREA: Rect = Rect::new(0, 0, 78, 20);
/// One marker for each keepalive.
const MARKERS: [(Marker, &str); 2] = [(Marker::Dot, "•"), (Marker::Braille, "⠒")];

/// Plots the cost of one node's second against the number of nodes, with a line for each keepalive.
pub(crate) fn plot(rows: &[ClusterFigures]) -> String {
    let mut keepalives: Vec<Duration> = rows.iter().map(|row| row.keepalive).collect();
    keepalives.dedup();
    let lines: Vec<Vec<(f64, f64)>> = keepalives
        .iter()
        .map(|keepalive| {
            let alike = rows.iter().filter(|row| row.keepalive == *keepalive);
            alike.map(|row| ((row.nodes as f64).log2(), row.second.cost.log10())).collect()
        })
        .collect();
    let sets = lines.iter().zip(&keepalives).zip(MARKERS);
    let sets = sets.map(|((line, keepalive), (marker, sign))| {
        Dataset::default()
            .name(format!(
                "{sign} {} ms, at the end as N^{:.1}",
                keepalive.as_millis(),
                slope(line)
            ))
            .marker(marker)
            .graph_type(GraphType::Line)
            .data(line)
    });
    let points = || lines.iter().flatten();
    let (left, right) = bounds(points().map(|(x, _)| *x));
    let (bottom, top) = bounds(points().map(|(_, y)| *y));
    let label = |base: f64| move |power| format!("{:.0}", base.powf(power));
    let chart = Chart::new(sets.collect())
        .x_axis(
            Axis::default()
                .bounds([left, right])
                .labels(whole_exponents(left, right).map(label(2.0))),
        )
        .y_axis(
            Axis::default()
                .title("engine, µs for one node's second, by nodes")
                .bounds([bottom, top])
                .labels(whole_exponents(bottom, top).map(label(10.0))),
        )
        .hidden_legend_constraints((Constraint::Min(0), Constraint::Min(0)))
        .legend_position(Some(LegendPosition::BottomRight));
    let mut buffer = Buffer::empty(PLOT_AREA);
    chart.render(PLOT_AREA, &mut buffer);
    let drawn = PLOT_AREA.rows().map(|row| {
        let cells = row.positions().map(|at| buffer[at].symbol());
        cells.collect::<String>().trim_end().to_owned() + "\n"
    });
    drawn.collect()
}

/// The exponent of N between the last two points of the line. Before these, costs that do not
/// depend on N hide it.
fn slope(line: &[(f64, f64)]) -> f64 {
    match line {
        [.., (x_before, y_before), (x_last, y_last)] => {
            (y_last - y_before) / ((x_last - x_before) * 2f64.log10())
        }
        _ => 0.0,
    }
}

/// The powers of ten, as exponents, that enclose all values.
fn bounds(values: impl Iterator<Item = f64>) -> (f64, f64) {
    let (low, high) =
        values.fold((f64::MAX, f64::MIN), |(low, high), value| (low.min(value), high.max(value)));
    (low.floor(), high.ceil())
}

/// All whole exponents in this range.
fn whole_exponents(low: f64, high: f64) -> impl Iterator<Item = f64> {
    std::iter::successors(Some(low), |power| Some(power + 1.0))
        .take_while(move |power| *power <= high)
}
