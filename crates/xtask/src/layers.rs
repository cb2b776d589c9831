//! The rules for which crate may depend on which, checked against direct and transitive
//! dependencies.
//!
//! Each violation is reported with its manifest and a suggested fix. Licenses, sources and banned
//! packages are configured in `deny.toml`, and `tidy` checks file contents.

mod check;
mod graph;

pub use check::check;
pub use graph::Graph;

/// The workspace crates in layer order. A crate may depend only on crates listed before it.
pub const ORDER: &[&str] = &[
    "mutants",
    "schedule",
    "pb",
    "domain",
    "wire",
    "triage",
    "rpc",
    "client",
    "runtime",
    "ports",
    "store",
    "raft",
    "conversation",
    "router",
    "channels",
    "api",
    "node",
    "rehearsal",
    "cli",
    "sim",
    "chaos",
    "fuzz",
    "xtask",
];

/// Restricts a crate to fewer workspace dependencies than the layer order allows.
pub struct Only {
    /// The restricted crate.
    pub name: &'static str,
    /// The workspace crates that it may depend on. Dev-dependencies are exempt.
    pub imports: &'static [&'static str],
    /// The rationale, shown in findings.
    pub reason: &'static str,
}

/// The crates whose dependencies are restricted beyond the layer order.
pub const ONLY: &[Only] = &[
    Only {
        name: "client",
        imports: &["mutants", "pb", "rpc"],
        reason: "applications embed the SDK without the server",
    },
    Only {
        name: "domain",
        imports: &["mutants"],
        reason: "domain logic must not depend on encoding or I/O",
    },
    Only {
        name: "mutants",
        imports: &[],
        reason: "any crate that contains a mutant depends on it",
    },
    Only {
        name: "schedule",
        imports: &[],
        reason: "several crates use time zones and schedules, so it must stay a leaf crate",
    },
    Only {
        name: "triage",
        imports: &[],
        reason: "text classification must not depend on its callers",
    },
    Only {
        name: "xtask",
        imports: &[],
        reason: "the checks must build even when nothing else does",
    },
];

/// Forbids some crates from depending on certain packages, even transitively.
pub struct Wall {
    /// The crates that the rule applies to.
    pub names: &'static [&'static str],
    /// The forbidden packages. `tonic*` matches every package with that prefix.
    pub refused: &'static [&'static str],
    /// The rationale, shown in findings.
    pub reason: &'static str,
}

/// The forbidden dependencies. Only normal dependencies are checked.
pub const WALLS: &[Wall] = &[
    Wall {
        names: &["pb"],
        refused: &["tonic*", "tokio*", "hyper*"],
        reason: "messages are plain data that tools must be able to read without a network stack",
    },
    Wall {
        names: &["conversation", "router", "channels", "api"],
        refused: &["raft", "store", "openraft", "sled"],
        reason: "these crates use the traits in `ports`, so tests and the simulation can substitute implementations",
    },
];

/// The manifest sections that a rule applies to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Sections {
    /// Every section, including dev-dependencies.
    All,
    /// Normal and build dependencies only.
    Product,
}

/// Allows only certain workspace crates to depend directly on an external package.
pub struct NamedBy {
    /// The package. `openraft*` matches every package with that prefix.
    pub package: &'static str,
    /// The crates that may depend on it.
    pub by: &'static [&'static str],
    /// The manifest sections in which other crates must not list it.
    pub sections: Sections,
    /// The rationale, shown in findings.
    pub reason: &'static str,
}

/// The external packages that are confined to certain crates.
pub const NAMED_BY: &[NamedBy] = &[
    NamedBy {
        package: "openraft*",
        by: &["raft"],
        sections: Sections::All,
        reason: "an openraft API change must affect only one crate",
    },
    NamedBy {
        package: "sled",
        by: &["store"],
        sections: Sections::All,
        reason: "the archive index must be replaceable within one crate",
    },
    NamedBy {
        package: "tonic*",
        by: &["rpc", "client", "raft", "api", "node", "cli", "sim", "fuzz"],
        sections: Sections::All,
        reason: "gRPC types must not leak past the transport layer",
    },
    NamedBy {
        package: "rand*",
        by: &["runtime", "sim"],
        sections: Sections::All,
        reason: "each node has one seeded random generator, which `Env` provides",
    },
    NamedBy {
        package: "turmoil*",
        by: &["sim"],
        sections: Sections::All,
        reason: "the simulation replaces what `Env` provides and never changes production code",
    },
    NamedBy {
        package: "mad-turmoil",
        by: &["sim"],
        sections: Sections::All,
        reason: "it overrides the clock and randomness of the whole process",
    },
    NamedBy {
        package: "anyhow",
        by: &["cli", "sim", "chaos", "xtask"],
        sections: Sections::Product,
        reason: "callers need typed errors in order to handle them",
    },
];

/// Restricts the transitive normal dependencies of a deterministic crate to an allowlist.
pub struct Pure {
    /// The deterministic crate.
    pub name: &'static str,
    /// Every package that it may depend on. None of them uses a clock, randomness, an async
    /// runtime, files or sockets.
    pub allowed: &'static [&'static str],
}

/// The crates that must be deterministic, because the same log must produce the same bytes on every
/// replica.
pub const PURE: &[Pure] = &[
    Pure {
        name: "domain",
        allowed: &["mutants", "thiserror", "thiserror-impl", "xxhash-rust"],
    },
    Pure {
        name: "wire",
        allowed: &[
            "arrayvec",
            "blake3",
            "bytes",
            "cfg-if",
            "constant_time_eq",
            "cpufeatures", // detects CPU instruction sets
            "domain",
            "equivalent",
            "hashbrown", // used by toml through indexmap, which keeps insertion order, so the hasher has no visible effect
            "indexmap",
            "libc", // used by cpufeatures only on ARM, where the kernel reports the instruction sets
            "memchr",
            "mutants", // compiles to constants outside the simulation
            "pb",
            "prost",
            "prost-derive",
            "serde",
            "serde_core",
            "serde_derive",
            "serde_spanned",
            "thiserror",
            "thiserror-impl",
            "toml",
            "toml_datetime", // parses dates but never reads the clock
            "toml_edit",
            "toml_parser",
            "toml_writer",
            "winnow",
            "xxhash-rust",
        ],
    },
];
