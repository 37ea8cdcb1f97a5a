/** Whether this code runs from a clone. The installed package has JavaScript files only. */
export const IS_CLONE: boolean = !import.meta.filename.endsWith(".js");

/** The commands that also have an npm script of the same name in a clone. */
const SCRIPTS = ["start", "migrate", "token", "config"];

/** Returns a `weir` command, such as "consumers stop a", in the form that works for this installation. */
export function weirCommand(args: string): string {
  if (!IS_CLONE) return `weir ${args}`;
  return SCRIPTS.includes(args) ? `npm run ${args}` : `npm run weir -- ${args}`;
}
