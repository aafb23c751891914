//! The route of a copied change: where it was made, when, and through which repositories it has come.
//!
//! Its text is `NUMBER TIME PLACE…`, with the place of its origin first.

use std::fmt;
use std::str::FromStr;

use crate::digest::{Algorithm, Digest};
use crate::name::RepositoryName;

/// Request header with the route of a push or a deletion.
pub const ROUTE_HEADER: &str = "shoal-route";
/// Header of the response to `GET /v2/` that tells registries apart, under whichever host name they are reached.
pub const REGISTRY_HEADER: &str = "shoal-registry";
/// Maximum number of places. A longer route keeps its origin and its last places.
const MAX_PLACES: usize = 16;

/// One repository of one registry.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Place(u64);

impl Place {
    /// `registry` is the value of [`REGISTRY_HEADER`], or the source of a bundle.
    pub fn new(registry: &str, repository: &RepositoryName) -> Self {
        let digest = Digest::of(Algorithm::Sha256, format!("{registry} {repository}").as_bytes());
        Self(digest.hash().first_chunk().map_or(0, |bytes| u64::from_be_bytes(*bytes)))
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Route {
    /// Number of the origin's newest event when the change was read there.
    number: u64,
    /// The origin's time at that moment, in milliseconds since 1970.
    time_ms: u64,
    /// Never empty.
    places: Vec<Place>,
}

impl Route {
    pub fn new(origin: Place, number: u64, time_ms: u64) -> Self {
        Self { number, time_ms, places: vec![origin] }
    }

    /// Returns the route with which `place` passes the change on.
    #[must_use]
    pub fn through(mut self, place: Place) -> Self {
        if self.places.len() == MAX_PLACES {
            self.places.remove(1);
        }
        self.places.push(place);
        self
    }

    #[must_use]
    pub fn not_after(self, time_ms: u64) -> Self {
        Self { time_ms: self.time_ms.min(time_ms), ..self }
    }

    pub fn has_passed(&self, place: Place) -> bool {
        self.places.contains(&place)
    }

    /// Whether the sender has the change from elsewhere.
    pub fn is_passed_on(&self) -> bool {
        self.places.len() > 1
    }

    /// Whether both changes have one origin, and this is the earlier one. Clocks of different origins are never
    /// compared. Number and time must agree, since a snapshot sets the one back, and a corrected clock the other.
    pub fn is_before(&self, other: &Self) -> bool {
        self.places.first() == other.places.first()
            && self.number <= other.number
            && self.time_ms <= other.time_ms
            && (self.number, self.time_ms) != (other.number, other.time_ms)
    }
}

impl fmt::Display for Route {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}", self.number, self.time_ms)?;
        self.places.iter().try_for_each(|Place(place)| write!(f, " {place:016x}"))
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{ROUTE_HEADER} is no route that an export or a bundle has written: leave the header out")]
pub struct RouteError;

impl FromStr for Route {
    type Err = RouteError;

    fn from_str(text: &str) -> Result<Self, RouteError> {
        let mut words = text.split(' ');
        let mut number = || words.next().and_then(|word| word.parse().ok()).ok_or(RouteError);
        let (number, time_ms) = (number()?, number()?);
        let places = words.take(MAX_PLACES + 1).map(|word| u64::from_str_radix(word, 16).map(Place));
        let places: Vec<Place> = places.collect::<Result<_, _>>().map_err(|_| RouteError)?;
        (1..=MAX_PLACES).contains(&places.len()).then_some(Self { number, time_ms, places }).ok_or(RouteError)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_long_route_keeps_its_origin_and_its_text_can_be_read() {
        let route = (1..40).map(Place).fold(Route::new(Place(0), 7, 9), Route::through);
        assert_eq!([0, 1, 39].map(|place| route.has_passed(Place(place))), [true, false, true]);
        assert_eq!(route.to_string().parse(), Ok(route.clone()));
        for wrong in ["", "7 9", "7 9 x", "7  9 a", "-1 9 a", &format!("{route} a")] {
            assert_eq!(wrong.parse::<Route>(), Err(RouteError), "{wrong}");
        }
    }

    #[test]
    fn an_origin_that_was_set_back_is_not_ignored() {
        let is_earlier = |origin, number, time_ms| {
            Route::new(Place(origin), number, time_ms).is_before(&Route::new(Place(0), 5, 50))
        };
        assert!(is_earlier(0, 4, 40) && is_earlier(0, 4, 50) && is_earlier(0, 5, 40));
        assert!(!is_earlier(0, 5, 50) && !is_earlier(1, 4, 40));
        assert!(!is_earlier(0, 4, 60) && !is_earlier(0, 6, 40));
    }
}
