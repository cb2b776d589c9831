// The transport, which is the web console's. The build bundles it, so there is one implementation of the protocol,
// retries and failover. It is not part of the SDK's interface.

/** @internal */
export { ApiError, failure } from "../../../crates/apps/console/ui/lib/api/connect.js";
/** @internal */
export { Connection, newId, sleep } from "../../../crates/apps/console/ui/lib/api/connection.js";
