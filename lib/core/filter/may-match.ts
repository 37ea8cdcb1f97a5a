import { type Filter } from "./tree.ts";

/**
 * Whether a filter can match an event of which only a part is known.
 *
 * @param resultOf the result of a single condition, or undefined if what is known does not decide it.
 */
export function mayMatch(
  filter: Filter | undefined,
  resultOf: (condition: Filter) => boolean | undefined,
): boolean {
  function canBe(result: boolean, node: Filter): boolean {
    switch (node.kind) {
      case "and":
      case "or": {
        const needsAll = (node.kind === "and") === result;
        return node.of[needsAll ? "every" : "some"]((each) => canBe(result, each));
      }
      case "not":
        return canBe(!result, node.of);
      case "visible":
      case "erased":
      case "compare":
      case "glob":
      case "numeric":
      case "present":
      case "text":
        return (resultOf(node) ?? result) === result;
    }
  }
  return filter === undefined || canBe(true, filter);
}
