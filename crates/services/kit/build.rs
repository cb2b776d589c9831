//! Makes a release build, which embeds the catalogs, notice a new language.

fn main() {
    let watched = if cfg!(debug_assertions) { "build.rs" } else { "locales" };
    println!("cargo::rerun-if-changed={watched}");
}
