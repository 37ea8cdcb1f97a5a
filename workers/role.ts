import { type Unconfirmed } from "#core/retention/consent.ts";
import { type Dependency } from "#runtime/dependency.ts";
import { type Service } from "#runtime/service.ts";

/** One job of a worker process. It runs until it is stopped, and waits for dependencies that are unavailable. */
export interface Role extends Service {
  readonly dependencies: readonly Dependency[];
  /** Why the role is not doing its job right now; undefined if it is healthy. */
  readonly unhealthyReason: string | undefined;
  /** Information for operators that is not an error, for example that the role is paused. */
  readonly note?: string | undefined;
  /** Its background tasks that keep failing, each with the cause. `weir status` reports them. */
  readonly faults?: readonly string[];
  /** The names of its background tasks that wait for another session's lock, and have time to. `weir status` notes them. */
  readonly postponed?: readonly string[];
  /** The retention settings that wait for an operator's consent. `weir status` reports them. */
  readonly unconfirmedRetention?: Unconfirmed | undefined;
  /** True if the role needs an operator to recover and no part of it is still starting. */
  readonly failed: boolean;
}
