import { quote, type ViolationCollector } from "#core/violations.ts";

/**
 * Reads an update mask (AIP-134), and adds a violation for each of its paths that names nothing in `writable`.
 *
 * @returns whether the update writes the field at a path. A mask selects the fields that it names and those inside
 * them, and "*" selects all. An empty mask selects the fields that are set in the request.
 */
export function readUpdateMask(
  mask: readonly string[],
  writable: readonly string[],
  violations: ViolationCollector,
): (path: string, isSet: boolean) => boolean {
  const covers = (given: string, path: string): boolean =>
    given === "*" || given === path || path.startsWith(`${given}.`);
  for (const given of mask.filter((each) => !writable.some((path) => covers(each, path)))) {
    const description = `${quote(given)} cannot be updated. Use: ${writable.join(", ")}, *.`;
    violations.add("update_mask", "INVALID_REQUEST", description);
  }
  return (path, isSet) => (mask.length === 0 ? isSet : mask.some((given) => covers(given, path)));
}
