//! Generates and checks weekly schedules.
//!
//! [`solve`] turns a [`Problem`] into a [`Plan`]. A linear program chooses how many shifts of each
//! kind to staff (`linear`), the shifts are assigned greedily, and a local search improves the result
//! (`search`). The solver only adds shifts that `roster` allows, and `staffing` divides the agents on
//! duty between the queues.
//!
//! [`check`] tests any shifts against the rules without using the solver's code. [`coverage`],
//! [`gaps`] and [`place_breaks`] support editing by hand, and [`lower_bound`] measures a plan's cost.
//!
//! The crate has no clock or I/O, and the same problem always gives the same plan. The method is
//! described in `docs/concepts/scheduling.md`.

mod check;
mod gaps;
mod linear;
mod plan;
mod problem;
mod roster;
mod search;
mod shift;
mod solver;
mod staffing;

pub use check::check;
pub use gaps::gaps;
pub use linear::lower_bound;
pub use plan::*;
pub use problem::*;
pub use solver::{place_breaks, solve};
pub use staffing::coverage;

#[cfg(test)]
mod check_test;
#[cfg(test)]
mod solver_test;
