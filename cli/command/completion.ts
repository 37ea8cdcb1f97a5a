import { Argument, type Command } from "commander";

import { openOutput } from "../output/output.ts";
import { WeirCommand } from "./command.ts";
import { type CommandEntry } from "./program.ts";

const ZSH_PRELUDE =
  "(( $+functions[compdef] )) || { autoload -Uz compinit && compinit; }\nautoload -Uz bashcompinit && bashcompinit\n";

/** Returns the module of `weir completion`, which completes these commands. */
export function completionOf(entries: readonly CommandEntry[]): { define(command: WeirCommand): void } {
  async function print(_: object, shell: string): Promise<number> {
    const program = new WeirCommand("weir");
    for (const [name, , load] of entries) (await load()).define(program.command(name));
    await openOutput().write((shell === "zsh" ? ZSH_PRELUDE : "") + scriptOf(program));
    return 0;
  }
  return {
    define(command) {
      command
        .description(
          "Print a script that completes commands, options and their choices. Add this line to ~/.bashrc, or the same " +
            'with zsh to ~/.zshrc:\n\n  eval "$(weir completion bash)"',
        )
        .addArgument(new Argument("<shell>", "the shell").choices(["bash", "zsh"]))
        .exitCodes({ 0: "the script was printed", 2: "invalid arguments" })
        .handler(print);
    },
  };
}

/** The script holds every word, so pressing Tab starts no process. Where it offers nothing, the shell offers files. */
function scriptOf(program: Command): string {
  const all = withPaths(program, program.name());
  const arm = (pattern: string, words: readonly string[]): string =>
    `    '${pattern}') offered='${words.join(" ")}' ;;`;
  const values = all.flatMap(([path, { options }]) =>
    options
      .filter(({ required }) => required)
      .map(({ long, argChoices = [] }) => arm(`${path} ${long}`, argChoices)),
  );
  const words = all.flatMap(([path, { commands, options, registeredArguments }]) => [
    arm(`${path} -`, [...options.flatMap(({ long, hidden }) => (hidden ? [] : (long ?? []))), "--help"]),
    arm(path, [
      ...commands.map((each) => each.name()),
      ...registeredArguments.flatMap(({ argChoices = [] }) => argChoices),
    ]),
  ]);
  return `_weir() {
  local word at=weir offered= current="\${COMP_WORDS[COMP_CWORD]}" index=1
  while [ "$index" -lt "$COMP_CWORD" ]; do
    word="\${COMP_WORDS[index]}"
    case "$at $word" in
      ${all.map(([path]) => `'${path}'`).join(" | ")}) at="$at $word" ;;
    esac
    index=$((index + 1))
  done
  case "$at $word" in
${values.join("\n")}
    *) offered=any ;;
  esac
  if [ "$offered" = any ]; then
    case "$current" in -*) at="$at -" ;; esac
    case "$at" in
${words.map((line) => `  ${line}`).join("\n")}
    esac
  fi
  COMPREPLY=($(compgen -W "$offered" -- "$current"))
}
complete -o default -F _weir weir
`;
}

function withPaths(command: Command, path: string): [path: string, command: Command][] {
  return [[path, command], ...command.commands.flatMap((each) => withPaths(each, `${path} ${each.name()}`))];
}
