//! Generates and checks weekly schedules.
//!
//! [`solve`] turns a [`Problem`] into a [`Plan`]. A linear program chooses how many shifts of each
//! kind to staff (`linear`), the shifts are assigned greedily, and a local search improves the result
//! (`search`, `exchange`, `moves`). The solver only adds shifts that `roster` allows, and `weekends` keeps
//! agents back for the coming weekends, unless `release` needs them for a gap. `strain` prices what
//! makes a week hard to live with. `staffing` divides the agents on duty between the queues, and
//! `deferred` fills their spare time. `presence` finds the moments at which a queue has no agent.
//!
//! [`check`] tests any shifts against the rules without using the solver's code. [`coverage`],
//! [`gaps`] and [`place_breaks`] support editing by hand, and [`lower_bound`] measures a plan's cost.
//!
//! The crate has no clock or I/O, and the same problem always gives the same plan. The method is
//! described in `docs/concepts/scheduling.md`.

mod check;
#[cfg(test)]
mod check_test;
mod deferred;
mod exchange;
mod gaps;
mod linear;
mod moves;
mod plan;
mod presence;
mod problem;
mod release;
mod roster;
mod search;
mod shift;
mod solver;
#[cfg(test)]
mod solver_test;
mod staffing;
mod strain;
mod weekends;
#[cfg(test)]
mod weeks_test;

pub use check::check;
pub use gaps::gaps;
pub use linear::lower_bound;
pub use plan::*;
pub use problem::*;
pub use shift::takes_off;
pub use solver::{place_breaks, solve};
pub use staffing::coverage;
