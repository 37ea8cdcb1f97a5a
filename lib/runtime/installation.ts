/** Whether this code runs from a clone. The installed package has JavaScript files only. */
export const IS_CLONE: boolean = !import.meta.filename.endsWith(".js");

/** Returns a `weir` command, such as "consumers stop a", in the form that works for this installation. */
export function weirCommand(args: string): string {
  return IS_CLONE ? `npm run weir -- ${args}` : `weir ${args}`;
}
