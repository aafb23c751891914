//! Icons, as lines on a grid of 24 by 24. They are part of the page, so they take the colour of the text. Each stands
//! beside a word, and screen readers skip it.

use std::fmt;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Icon(&'static str);

pub const BOX: Icon = Icon("M12 3l8 4.5v9L12 21l-8-4.5v-9zM4 7.5l8 4.5 8-4.5M12 12v9");
pub const CLOCK: Icon = Icon("M12 3a9 9 0 100 18 9 9 0 000-18zM12 7v5l3 2");
pub const COLUMNS: Icon = Icon("M5 20v-7M12 20V4M19 20V9");
pub const COMPARE: Icon = Icon("M4 8h15M15 4l4 4-4 4M20 16H5M9 12l-4 4 4 4");
pub const GLOBE: Icon = Icon("M12 3a9 9 0 100 18 9 9 0 000-18zM3 12h18M12 3c-5 5-5 13 0 18 5-5 5-13 0-18");
pub const KEY: Icon = Icon("M8 11a4.5 4.5 0 100 9 4.5 4.5 0 000-9zM11.5 12.5L20 4M16.5 7.5l3 3");
pub const LAYERS: Icon = Icon("M12 4l9 5-9 5-9-5zM3 14.5l9 5 9-5");
pub const PEOPLE: Icon = Icon(
    "M9 4a3.5 3.5 0 100 7 3.5 3.5 0 000-7zM3 20c0-4 2-6 6-6s6 2 6 6M16 4.5a3.5 3.5 0 010 6M18 14.5c2 1 3 2.5 3 5.5",
);
pub const PULSE: Icon = Icon("M3 12h4l3-7 4 14 3-7h4");
pub const SEARCH: Icon = Icon("M11 4a7 7 0 100 14 7 7 0 000-14zM16 16l5 5");
pub const SERVERS: Icon = Icon("M4 4h16v6H4zM4 14h16v6H4zM8 7h.01M8 17h.01");
pub const SHIELD: Icon = Icon("M12 3l7 3v6c0 4-3 7.5-7 9-4-1.5-7-5-7-9V6z");
pub const SLIDERS: Icon = Icon("M4 7h7M15 7h5M4 17h5M13 17h7M15 4v6M9 14v6");
pub const TAG: Icon = Icon("M4 4h7l9 9-7 7-9-9zM8.5 8.5h.01");
pub const TRASH: Icon = Icon("M4 7h16M9 7V4h6v3M6 7l1 13h10l1-13");
pub const UP: Icon = Icon("M12 21V9M6 14l6-6 6 6M5 3h14");

impl fmt::Display for Icon {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, r#"<svg class="icon" viewBox="0 0 24 24" aria-hidden="true"><path d="{}"/></svg>"#, self.0)
    }
}

/// All icons are the constants above.
impl askama::filters::HtmlSafe for Icon {}
