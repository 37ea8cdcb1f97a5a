import { type Subscription } from "../../sdk/deliveries.ts";
import {
  describeIgnoredSetting,
  describeRejectedSetting,
  type NewerSettings,
} from "../../lib/frontend/deliveries/older-server.ts";
import { UsageError } from "../command/usage-error.ts";

/** Throws a UsageError if a creation's dry run lacks a requested setting, because the server would ignore it. */
export function checkSettingsAccepted(request: NewerSettings, validated: Subscription): void {
  const message = describeIgnoredSetting(request, validated);
  if (message !== undefined) throw new UsageError(message);
}

/** Rethrows the error of an update or a creation, with a clearer message if the server does not know one of its settings. */
export function explainUnknownSetting(error: unknown, creation?: NewerSettings): never {
  const message = describeRejectedSetting(error, creation);
  throw message === undefined ? error : new UsageError(message);
}
