import { InvalidArgumentError, Option } from "commander";

import { shellWord } from "../../lib/frontend/shell.ts";
import { formatTimestamp, type Timestamp } from "../command/time.ts";

// `cancel` and `recover` can end after showing a plan. They then print a second command, which keeps to that plan.

/** The option that {@link planTokenOption} adds. */
export interface ReviewedPlan {
  readonly planToken?: string;
}

/** The option that passes on a plan's token. */
export function planTokenOption(): Option {
  const description = "keep to an earlier plan. The plan prints the whole command, with this token";
  return new Option("--plan-token <token>", description).argParser((token) => {
    // An unset shell variable must not select more than was reviewed.
    if (token === "") throw new InvalidArgumentError("The token is empty.");
    return token;
  });
}

/**
 * Returns the line with the command that carries out a plan. It has absolute times, because a relative one would have moved.
 *
 * @param flags the options to repeat, by flag. Those without a value are left out.
 */
export function describeExactCommand(
  subcommand: "cancel" | "recover",
  {
    recovery,
    planToken,
  }: { readonly recovery?: { subscription: string } | undefined; readonly planToken: string },
  flags: Readonly<Record<string, string | Timestamp | boolean | undefined>>,
): string {
  if (planToken === "") return "";
  const words = Object.entries(flags).flatMap(([flag, value]) => {
    if (!value) return [];
    if (value === true) return [flag];
    return [flag, typeof value === "string" ? shellWord(value) : formatTimestamp(value)];
  });
  return `To carry out exactly this plan, run: weir deliveries ${subcommand} ${recovery!.subscription} ${words.join(" ")} --plan-token ${planToken} --yes\n`;
}
