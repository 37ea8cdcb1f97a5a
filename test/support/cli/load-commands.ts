import { WeirCommand } from "../../../cli/command/command.ts";
import { COMMANDS } from "../../../cli/main.ts";

/** The `weir` command with all its subcommands, which it otherwise loads only when they run. */
export async function loadCommands(): Promise<WeirCommand> {
  const weir = new WeirCommand("weir");
  for (const [name, summary, load] of COMMANDS) (await load()).define(weir.command(name).summary(summary));
  return weir;
}
