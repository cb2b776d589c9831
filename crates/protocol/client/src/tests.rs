//! Tests of the public interface, against the in-memory cluster in `fake`.

mod agent_sessions;
mod calls;
mod fake;
mod streams;

#[allow(clippy::all, clippy::too_many_lines, reason = "generated code")]
mod servers {
    grpc::api_servers!();
}
