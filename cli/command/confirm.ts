import { createInterface } from "node:readline/promises";

/** Asks the user to type `word` to confirm a destructive action. Without a terminal, returns false and suggests --yes. */
export async function confirm(word: string): Promise<boolean> {
  const { stdin: input, stderr: output } = process;
  if (!input.isTTY || !output.isTTY) {
    output.write("Nothing was changed, because there is no terminal to confirm on. Pass --yes to proceed.\n");
    return false;
  }
  using prompt = createInterface({ input, output });
  const typed = await prompt.question(`Type ${word} to confirm: `).catch((error: Error) => {
    // Ctrl-C and Ctrl-D leave the cursor on the prompt line.
    if (error.name !== "AbortError") throw error;
    output.write("\n");
  });
  const isConfirmed = typed?.trim() === word;
  if (!isConfirmed) output.write("Nothing was changed.\n");
  return isConfirmed;
}
