import { createInterface } from "node:readline/promises";

/** Whether there is a terminal on which to ask the user. */
export function canAsk(): boolean {
  return process.stdin.isTTY && process.stderr.isTTY;
}

/** Asks the user to type `word` to confirm a destructive action. Without a terminal, returns false and suggests --yes. */
export async function confirm(word: string): Promise<boolean> {
  if (!canAsk()) {
    process.stderr.write(
      "Nothing was changed, because there is no terminal to confirm on. Pass --yes to proceed.\n",
    );
    return false;
  }
  const isConfirmed = (await ask(`Type ${word} to confirm: `)) === word;
  if (!isConfirmed) process.stderr.write("Nothing was changed.\n");
  return isConfirmed;
}

/** Asks a question on the terminal. Returns the trimmed answer, or undefined after Ctrl-C or Ctrl-D. */
export async function ask(question: string): Promise<string | undefined> {
  using prompt = createInterface({ input: process.stdin, output: process.stderr });
  const typed = await prompt.question(question).catch((error: Error) => {
    // Ctrl-C and Ctrl-D leave the cursor on the prompt line.
    if (error.name !== "AbortError") throw error;
    process.stderr.write("\n");
  });
  return typed?.trim();
}
