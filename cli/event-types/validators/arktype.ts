import { COMPUTED_DEFAULT } from "../../../lib/json-schema/omitted-rules.ts";
import {
  addToHash,
  type Convert,
  isJson,
  type Json,
  METADATA,
  type Omissions,
  omitIfComputed,
  reachableFrom,
} from "./omissions.ts";

/** A node of the tree that ArkType makes of a type. */
interface Node {
  readonly kind: string;
  readonly inner: Json;
  readonly meta?: Json;
  /** What an alias stands for. */
  readonly resolution?: Node;
}

/** The kinds of node whose JSON Schema says all that they do. Any other counts as omitted, unless `ruleOf` knows better. */
const UNDERSTOOD = new Set(
  "alias union intersection required optional divisor min max minLength maxLength exactLength".split(" "),
);

/** Converts a type of ArkType, and records what the result lacks. */
export function convertArkType(convert: Convert, { rules }: Omissions, type: object): Json {
  const converted = convert({ fallback: { predicate: ({ base }: { readonly base: Json }) => base } });
  // One object can stand for several values, which must each get their own hash.
  const root = JSON.parse(JSON.stringify(converted)) as Json;
  const referred = new Map<Node, Set<unknown>>();

  /** Examines the members of objects and the items of lists by themselves, and returns the other parts of a node. */
  function descend(node: Node, json: Json): readonly Node[] {
    if (node.resolution !== undefined) return descend(node.resolution, json);
    const { $ref, properties, items } = json as { $ref?: string; properties?: Json; items?: Json };
    const target = $ref && (root["$defs"] as Json | undefined)?.[$ref.replace("#/$defs/", "")];
    if (target) {
      if (referred.get(node)?.has(target)) return [];
      referred.getOrInsert(node, new Set()).add(target);
      examine(node, target as Json);
      return [];
    }
    if (hidesRules(node)) return [node];
    const { kind, inner } = node;
    const [input, ...morphs] = (inner["morphs"] ?? []) as unknown[];
    if (kind === "morph" && isNode(input))
      return [...descend(input, json), { kind, inner: { ...inner, morphs } }];
    if (kind === "intersection") return childrenOf(inner).flatMap((child) => descend(child, json));
    if (kind === "sequence" && Object.keys(inner).join() === "variadic" && items) {
      examine(inner["variadic"] as Node, items);
      return [];
    }
    if (kind !== "structure") return [node];
    const { required, optional, sequence, ...rest } = inner;
    const unplaced = childrenOf([required, optional]).filter(({ inner: member }) => {
      const value = properties?.[member["key"] as string] as Json | undefined;
      if (value === undefined) return true;
      examine(member["value"] as Node, value);
      if (omitIfComputed(value, member["default"])) {
        rules.add(COMPUTED_DEFAULT);
        addToHash(value, member["default"], open);
      }
      return false;
    });
    return [
      { kind, inner: rest },
      ...unplaced,
      ...childrenOf(sequence).flatMap((each) => descend(each, json)),
    ];
  }

  const text = JSON.stringify(root);
  function examine(node: Node, json: Json): void {
    const omitted = descend(node, json).filter((part) => {
      const nodes = reachableFrom(part, (each) => childrenOf(each.resolution ?? each.inner));
      const found = nodes.flatMap((each) => ruleOf(each, text) ?? (hidesRules(each) ? METADATA : []));
      for (const rule of found) rules.add(rule);
      return found.length > 0;
    });
    if (omitted.length > 0) addToHash(json, omitted, open);
  }

  const { internal } = type as { readonly internal?: unknown };
  if (isNode(internal)) examine(internal, root);
  else rules.add("the rules of this version of ArkType");
  return root;
}

/** Names what the text of the JSON Schema lacks of one node, without the nodes inside it. */
function ruleOf({ kind, inner }: Node, text: string): string | undefined {
  const { domain, proto, unit, rule, flags = "", undeclared, postfix, defaultables, signature } = inner;
  switch (kind) {
    case "morph":
      return "a transform";
    case "predicate":
      return "a predicate";
    case "domain":
      return /^(string|number|object)$/.test(String(domain)) ? undefined : `the type ${String(domain)}`;
    case "proto":
      return proto === Array ? undefined : "a class";
    case "unit":
      return Object(unit) === unit || typeof unit === "bigint" ? "a value that JSON lacks" : undefined;
    case "pattern":
      return flags === "" && text.includes(JSON.stringify(rule))
        ? undefined
        : `the pattern /${String(rule)}/${String(flags)}`;
    case "structure":
      return undeclared === "delete" ? "the removal of undeclared keys" : undefined;
    case "index":
      return (signature as Node).kind === "domain" ? undefined : "a rule for keys";
    case "sequence":
      if (postfix !== undefined) return "the items after a tuple's rest";
      return [defaultables]
        .flat(2)
        .filter((each) => !isNode(each))
        .map(ruleOfDefault)
        .find(Boolean);
    default:
      return ruleOfDefault(inner["default"]) ?? (UNDERSTOOD.has(kind) ? undefined : `the rule "${kind}"`);
  }
}

function ruleOfDefault(value: unknown): string | undefined {
  if (typeof value === "function") return COMPUTED_DEFAULT;
  return isJson(value) ? undefined : "a value that JSON lacks";
}

/** Whether metadata replaces a node's JSON Schema, or states a default that the reader does not apply. */
function hidesRules({ meta = {} }: Node): boolean {
  return "jsonSchema" in meta || "default" in meta;
}

function isNode(value: unknown): value is Node {
  return Object(value) === value && "kind" in (value as object) && "inner" in (value as object);
}

/** The nodes in a list, in a node's `inner`, or a node itself. */
function childrenOf(holder: unknown): readonly Node[] {
  return (isNode(holder) ? [holder] : Object.values(holder ?? {})).flat(2).filter(isNode);
}

function open(part: object): object {
  if (!isNode(part)) return part;
  return part.resolution === undefined ? [part.kind, part.inner] : [part.resolution];
}
