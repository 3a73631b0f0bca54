//! Draws the goodput curve as SVG: goodput over the offered load, which has a logarithmic scale.

use std::fmt::{self, Write};

use crate::compare::goodput::Point;

/// The edges of the area with the curve.
const LEFT: f64 = 130.0;
const RIGHT: f64 = 680.0;
const TOP: f64 = 60.0;
const BOTTOM: f64 = 270.0;

/// The distance of the first and last point from the edges.
const MARGIN: f64 = 30.0;

/// The number of intervals on the vertical axis.
const INTERVALS: u32 = 4;

/// The plot, with its own background so that it is also legible on a dark page.
pub(super) fn svg(points: &[Point], mib: u8, caption: &str) -> Result<String, fmt::Error> {
    let loads = points.iter().map(|point| f64::from(point.offered).ln());
    let first = loads.clone().fold(f64::MAX, f64::min);
    let last = loads.fold(0.0, f64::max);
    let x = |point: &Point| {
        let part = (f64::from(point.offered).ln() - first) / (last - first).max(f64::EPSILON);
        LEFT + MARGIN + part * (RIGHT - LEFT - 2.0 * MARGIN)
    };
    let most = points.iter().map(|point| point.goodput).fold(1.0, f64::max);
    let step = (most * 1.1 / f64::from(INTERVALS) / 2.0).ceil() * 2.0;
    let y = |goodput: f64| BOTTOM - goodput / (step * f64::from(INTERVALS)) * (BOTTOM - TOP);

    let mut svg = String::new();
    let style = r##"font-family="sans-serif" font-size="13" fill="#222""##;
    writeln!(svg, r#"<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 720 380" width="720" {style}>"#)?;
    writeln!(svg, r#"<rect width="720" height="380" fill="white"/>"#)?;
    text(
        &mut svg,
        (360.0, 30.0),
        "middle",
        &format!("Goodput: Gets of {mib} MiB per second that are answered within 2 s"),
    )?;
    for tick in (0..=INTERVALS).map(|n| f64::from(n) * step) {
        writeln!(svg, r##"<path d="M{LEFT} {:.1}H{RIGHT}" stroke="#ddd"/>"##, y(tick))?;
        text(&mut svg, (LEFT - 8.0, y(tick) + 4.0), "end", &format!("{tick:.0}"))?;
    }
    let line: Vec<_> =
        points.iter().map(|point| format!("{:.1},{:.1}", x(point), y(point.goodput))).collect();
    writeln!(
        svg,
        r##"<polyline points="{}" fill="none" stroke="#1565c0" stroke-width="2"/>"##,
        line.join(" ")
    )?;
    let row = |n: u32| BOTTOM + 22.0 + 20.0 * f64::from(n);
    for (n, name) in (0..).zip(["offered per second", "rejected at once", "other group in time"]) {
        text(&mut svg, (LEFT, row(n)), "end", name)?;
    }
    for point @ Point { offered, goodput, flood, bystanders } in points {
        writeln!(svg, r##"<circle cx="{:.1}" cy="{:.1}" r="4" fill="#1565c0"/>"##, x(point), y(*goodput))?;
        text(&mut svg, (x(point), y(*goodput) - 10.0), "middle", &format!("{goodput:.0}"))?;
        let rejected = flood.percent(flood.rejected);
        let others = bystanders.percent(bystanders.in_time);
        for (n, cell) in (0..).zip([offered.to_string(), format!("{rejected:.0}%"), format!("{others:.1}%")])
        {
            text(&mut svg, (x(point), row(n)), "middle", &cell)?;
        }
    }
    text(&mut svg, (360.0, 365.0), "middle", caption)?;
    svg.push_str("</svg>\n");
    Ok(svg)
}

fn text(svg: &mut String, (x, y): (f64, f64), anchor: &str, text: &str) -> fmt::Result {
    let text = text.replace('&', "&amp;").replace('<', "&lt;");
    writeln!(svg, r#"<text x="{x:.1}" y="{y:.1}" text-anchor="{anchor}">{text}</text>"#)
}
