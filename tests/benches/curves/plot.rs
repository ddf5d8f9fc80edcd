//! Line plots as SVG files with a white background, so that they are also readable on dark pages.
//!
//! ```text
//! title
//! o program   o other program
//! ┌ Panel ─────────┐ ┌ Panel ─────────┐
//! │ y: Axis, Lines │ │                │
//! │   x: Axis      │ │                │
//! └────────────────┘ └────────────────┘
//! ```

use std::error::Error;
use std::ops::Range;
use std::path::Path;

use indicatif::HumanFloatCount;
use plotters::backend::SVGBackend;
use plotters::chart::ChartBuilder;
use plotters::coord::Shift;
use plotters::coord::ranged1d::{DefaultFormatting, KeyPointHint, Ranged};
use plotters::drawing::{DrawingArea, IntoDrawingArea};
use plotters::element::Circle;
use plotters::series::LineSeries;
use plotters::style::{Color, IntoFont, RGBColor, TextStyle, WHITE};

/// Width and height of a panel, in pixels.
const PANEL: (u32, u32) = (470, 340);
/// Height reserved for the title and the legend.
const HEAD: i32 = 64;
const MARGIN: i32 = 14;
/// Width of one legend character, with some margin.
const LETTER: i32 = 9;
/// Maximum number of ticks whose labels fit on a horizontal and on a vertical axis.
pub(crate) const HORIZONTAL_TICKS_MAX: usize = 6;
pub(crate) const VERTICAL_TICKS_MAX: usize = 9;

const INK: RGBColor = RGBColor(40, 40, 40);
const GRID: RGBColor = RGBColor(222, 222, 222);
/// Line colours, in order: blue and orange, which are distinguishable with colour blindness.
const COLOURS: [RGBColor; 2] = [RGBColor(0, 114, 178), RGBColor(213, 94, 0)];

/// The measurements of one binary.
pub(crate) struct Line {
    name: String,
    pub(crate) points: Vec<(f64, f64)>,
}

impl Line {
    pub(crate) fn new(name: &str) -> Self {
        Self {
            name: name.to_owned(),
            points: Vec::new(),
        }
    }

    /// Returns the y value of each point.
    pub(crate) fn values(&self) -> impl Iterator<Item = f64> {
        self.points.iter().map(|(_, value)| *value)
    }
}

/// A set of lines that share the same axes.
pub(crate) struct Panel {
    pub(crate) title: String,
    pub(crate) x: Axis,
    pub(crate) y: Axis,
    pub(crate) lines: Vec<Line>,
}

/// The range and the ticks of an axis.
#[derive(Clone)]
pub(crate) struct Axis {
    title: &'static str,
    ends: (f64, f64),
    ticks: Vec<f64>,
    is_logarithmic: bool,
}

impl Axis {
    /// Creates a logarithmic axis with these ticks and a margin on both sides.
    pub(crate) fn at(title: &'static str, ticks: Vec<f64>) -> Self {
        let (least, most) = bounds(ticks.iter().copied());
        Self {
            title,
            ends: (least / 1.5, most * 1.5),
            ticks,
            is_logarithmic: true,
        }
    }

    /// Creates a logarithmic axis that spans all values, with ticks at round numbers. If that gives more than
    /// `ticks_max` ticks, only powers of ten are used.
    pub(crate) fn spanning(title: &'static str, ticks_max: usize, values: impl Iterator<Item = f64>) -> Self {
        let (least, most) = bounds(values);
        let round = round_numbers();
        let first = round.iter().rposition(|number| *number <= least).unwrap_or(0);
        let end = round.iter().position(|number| *number >= most);
        let end = end.unwrap_or(round.len() - 1).max(first + 1);
        let are_few = end - first < ticks_max;
        // Every third round number is a power of ten.
        let ticked = (first..=end).filter(|index| are_few || index.is_multiple_of(3));
        Self {
            title,
            ends: (round[first], round[end]),
            ticks: ticked.map(|index| round[index]).collect(),
            is_logarithmic: true,
        }
    }

    /// Creates a linear axis with up to five steps.
    pub(crate) fn from_zero(title: &'static str, values: impl Iterator<Item = f64>) -> Self {
        let (_, most) = bounds(values);
        let round = round_numbers();
        let step = round.into_iter().find(|step| 5.0 * step >= most).unwrap_or(most);
        let steps = (1..5_u32).find(|count| f64::from(*count) * step >= most);
        let steps = steps.unwrap_or(5);
        Self {
            title,
            ends: (0.0, f64::from(steps) * step),
            ticks: (0..=steps).map(|count| f64::from(count) * step).collect(),
            is_logarithmic: false,
        }
    }

    /// Returns the relative position of a value on the axis, from 0 to 1.
    fn position(&self, value: f64) -> f64 {
        let scale = |value: f64| if self.is_logarithmic { value.ln() } else { value };
        let (from, to) = self.ends;
        (scale(value) - scale(from)) / (scale(to) - scale(from))
    }
}

impl Ranged for Axis {
    type FormatOption = DefaultFormatting;
    type ValueType = f64;

    #[expect(clippy::cast_possible_truncation, reason = "a plot has some hundred pixels")]
    fn map(&self, value: &f64, (from, to): (i32, i32)) -> i32 {
        from + (f64::from(to - from) * self.position(*value)).round() as i32
    }

    /// Draws no minor grid lines between the ticks.
    fn key_points<Hint: KeyPointHint>(&self, hint: Hint) -> Vec<f64> {
        if hint.weight().allow_light_points() {
            return Vec::new();
        }
        self.ticks.clone()
    }

    fn range(&self) -> Range<f64> {
        self.ends.0..self.ends.1
    }
}

fn bounds(values: impl Iterator<Item = f64>) -> (f64, f64) {
    values.fold((f64::MAX, 0.0), |(least, most), value| {
        (value.min(least), value.max(most))
    })
}

/// Returns 0.01, 0.02, 0.05, 0.1 and so on.
fn round_numbers() -> Vec<f64> {
    let of_power = |power| [1.0, 2.0, 5.0].map(|digit: f64| digit * 10_f64.powi(power));
    (-2..=9).flat_map(of_power).collect()
}

/// Writes a plot of several panels, whose lines have the same names.
pub(crate) fn draw(path: &Path, title: &str, panels: &[Panel]) {
    let drawn = try_draw(path, title, panels);
    drawn.unwrap_or_else(|error| panic!("cannot draw {}: {error}", path.display()));
}

type Area<'a> = DrawingArea<SVGBackend<'a>, Shift>;

fn try_draw(path: &Path, title: &str, panels: &[Panel]) -> Result<(), Box<dyn Error>> {
    let (width, height) = PANEL;
    let size = (width * u32::try_from(panels.len())?, height + HEAD.unsigned_abs());
    let area = SVGBackend::new(path, size).into_drawing_area();
    area.fill(&WHITE)?;
    let (head, body) = area.split_vertically(HEAD);
    head.draw_text(title, &letters(21), (MARGIN, MARGIN))?;
    draw_names(&head, &panels[0].lines)?;
    for (part, panel) in body.split_evenly((1, panels.len())).iter().zip(panels) {
        draw_panel(part, panel)?;
    }
    area.present()?;
    Ok(())
}

fn draw_names(area: &Area<'_>, lines: &[Line]) -> Result<(), Box<dyn Error>> {
    let mut left = MARGIN;
    for (line, colour) in lines.iter().zip(COLOURS) {
        area.draw(&Circle::new((left + 5, HEAD - 13), 5, colour.filled()))?;
        area.draw_text(&line.name, &letters(17), (left + 16, HEAD - 18))?;
        left += 40 + LETTER * i32::try_from(line.name.len())?;
    }
    Ok(())
}

fn draw_panel(area: &Area<'_>, panel: &Panel) -> Result<(), Box<dyn Error>> {
    let mut chart = ChartBuilder::on(area)
        .margin(MARGIN)
        // The last number below the axis is wider than its tick.
        .margin_right(2 * MARGIN)
        .caption(&panel.title, letters(17))
        .x_label_area_size(48)
        .y_label_area_size(76)
        .build_cartesian_2d(panel.x.clone(), panel.y.clone())?;
    chart
        .configure_mesh()
        .x_desc(panel.x.title)
        .y_desc(panel.y.title)
        .x_label_formatter(&|value| HumanFloatCount(*value).to_string())
        .y_label_formatter(&|value| HumanFloatCount(*value).to_string())
        .label_style(letters(15))
        .axis_desc_style(letters(16))
        .bold_line_style(GRID)
        .axis_style(INK)
        .set_all_tick_mark_size(4)
        .draw()?;
    for (line, colour) in panel.lines.iter().zip(COLOURS) {
        let points = line.points.iter().copied();
        let style = colour.stroke_width(2).filled();
        chart.draw_series(LineSeries::new(points, style).point_size(4))?;
    }
    Ok(())
}

/// The library divides a font size by 1.24 to get pixels.
fn letters(size: i32) -> TextStyle<'static> {
    ("sans-serif", size).into_font().color(&INK)
}
