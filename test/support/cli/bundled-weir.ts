/** A line of sh that runs `weir` with the shell's arguments, from the run's bundle, which starts faster than the sources. */
export function bundledWeir(): string {
  const bundle = process.env["WEIR_TEST_BUNDLE"]!;
  return `env NODE_COMPILE_CACHE='${bundle}/cache' '${process.execPath}' '${bundle}/weir.mjs' "$@"`;
}
