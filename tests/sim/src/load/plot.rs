//! Line plots as SVG.

use std::fmt::Write;

const COLOURS: [&str; 3] = ["#0072b2", "#d55e00", "#009e73"];
const LEFT: f64 = 60.0;
const RIGHT: f64 = 500.0;
const TOP: f64 = 45.0;
const BOTTOM: f64 = 265.0;

/// Plots named lines over `points`, which get equal distances. The vertical axis starts at 0.
pub(super) fn lines(title: &str, points: &[u64], unit: &str, lines: &[(&str, Vec<f64>)]) -> String {
    let highest = lines.iter().flat_map(|(_, figures)| figures).fold(1.0, |highest: f64, figure| highest.max(*figure));
    let magnitude = 10_f64.powf((highest / 5.0).log10().floor());
    let step =
        [1.0, 2.0, 5.0, 10.0].map(|factor| factor * magnitude).into_iter().find(|step| step * 5.0 >= highest).unwrap();
    let steps = (highest / step).ceil();
    let x = |position: usize| LEFT + (RIGHT - LEFT) * position as f64 / (points.len() - 1) as f64;
    let y = |figure: f64| BOTTOM - (BOTTOM - TOP) * figure / (step * steps);
    let text = |x: f64, y: f64, anchor: &str, colour: &str, text: &str| {
        format!("<text x=\"{x:.0}\" y=\"{y:.0}\" text-anchor=\"{anchor}\" fill=\"{colour}\">{text}</text>\n")
    };

    let mut svg = format!(
        "<svg xmlns=\"http://www.w3.org/2000/svg\" width=\"620\" height=\"315\" font-family=\"sans-serif\" font-size=\"13\">\n\
         <title>{title}</title>\n<rect width=\"100%\" height=\"100%\" fill=\"white\"/>\n"
    );
    svg += &text(LEFT, 24.0, "start", "black", title);
    svg += &text((LEFT + RIGHT) / 2.0, BOTTOM + 40.0, "middle", "#555", unit);
    for figure in (0..=steps as u32).map(|line| f64::from(line) * step) {
        writeln!(svg, "<path d=\"M{LEFT} {:.0}H{RIGHT}\" stroke=\"#ddd\"/>", y(figure)).unwrap();
        svg += &text(LEFT - 8.0, y(figure) + 4.0, "end", "#555", &figure.to_string());
    }
    for (position, point) in points.iter().enumerate() {
        svg += &text(x(position), BOTTOM + 20.0, "middle", "#555", &point.to_string());
    }
    for ((name, figures), colour) in lines.iter().zip(COLOURS) {
        let corners =
            figures.iter().enumerate().map(|(position, figure)| format!("{:.0},{:.0}", x(position), y(*figure)));
        let corners = corners.collect::<Vec<_>>().join(" ");
        writeln!(svg, "<polyline points=\"{corners}\" fill=\"none\" stroke=\"{colour}\" stroke-width=\"2\"/>").unwrap();
        svg += &text(RIGHT + 8.0, y(*figures.last().unwrap()) + 4.0, "start", colour, name);
    }
    svg + "</svg>\n"
}
