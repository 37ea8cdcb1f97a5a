import {
  ANY,
  cached,
  deferred,
  literalOf,
  NEVER,
  objectOf,
  orLiteral,
  pipeOf,
  scalarOf,
  type Shape,
} from "./shape.ts";

/** The members of all kinds of nodes in the syntax tree of a schema of Effect 3 or 4. Each kind has only a few of them. */
export interface EffectNode {
  readonly _tag: string;
  /** In Effect 4, the steps from the decoded value to the encoded one. */
  readonly encoding?: readonly {
    readonly to: EffectNode;
    readonly transformation: { readonly _tag: string };
  }[];
  readonly context?: { readonly isOptional: boolean };
  readonly checks?: unknown;
  readonly literal: unknown;
  readonly enums: readonly (readonly [name: string, value: unknown])[];
  readonly propertySignatures: readonly (Member & { readonly name: string })[];
  readonly indexSignatures: readonly (Member & { readonly parameter: EffectNode })[];
  readonly elements: readonly (EffectNode | Member)[];
  readonly rest: readonly (EffectNode | Member)[];
  readonly types: readonly EffectNode[];
  readonly from: EffectNode;
  readonly to: EffectNode;
  thunk(): EffectNode;
  f(): EffectNode;
}

interface Member {
  readonly type: EffectNode;
  readonly isOptional?: boolean;
}

/** Reads the syntax tree of a schema of Effect. */
export const shapeOfEffect: (node: EffectNode) => Shape = cached((node) => {
  let shape = read(node);
  for (const { to, transformation } of node.encoding ?? []) {
    shape = pipeOf(shapeOfEffect(to), shape);
    // A middleware, such as `catchDecoding`, can replace a value that was rejected.
    if (transformation._tag === "Middleware") shape = { kind: "fallback", inner: shape };
  }
  return node.context?.isOptional ? orLiteral(shape, undefined) : shape;
});

function read(node: EffectNode): Shape {
  // Effect 3 has tags such as "StringKeyword".
  const tag = node._tag.replace(/Keyword$/, "");
  switch (tag) {
    case "String":
    case "Number":
    case "Boolean":
      return scalarOf(tag.toLowerCase());
    case "TemplateLiteral":
      return scalarOf("string");
    case "Null":
      return literalOf(null);
    case "Undefined":
      return literalOf(undefined);
    case "Never":
    case "BigInt":
      return NEVER;
    case "Literal":
      return literalOf(node.literal);
    case "Enum":
    case "Enums":
      return literalOf(...node.enums.map(([, value]) => value));
    case "Objects":
    case "TypeLiteral":
      return readObject(node);
    case "Arrays":
    case "TupleType": {
      // Further elements follow the repeated one, at the end of the tuple.
      const branches = node.rest.map(readMember);
      const rest: Shape | undefined = branches.length > 1 ? { kind: "union", branches } : branches[0];
      return { kind: "array", items: node.elements.map(readMember), rest };
    }
    case "Union":
      return { kind: "union", branches: node.types.map(shapeOfEffect) };
    case "Suspend":
      return deferred(() => shapeOfEffect("thunk" in node ? node.thunk() : (node as EffectNode).f()));
    case "Refinement":
      return shapeOfEffect(node.from);
    case "Transformation":
      return pipeOf(shapeOfEffect(node.from), shapeOfEffect(node.to));
    default:
      return ANY;
  }
}

function readObject({ propertySignatures, indexSignatures }: EffectNode): Shape {
  const fields = propertySignatures.map((field) => [field.name, field] as const);
  // An empty struct keeps whatever it gets.
  if (indexSignatures.length === 0) return fields.length === 0 ? ANY : objectOf(fields, readMember);
  const branches = indexSignatures.map(readMember);
  const shape = objectOf(fields, readMember, branches.length > 1 ? { kind: "union", branches } : branches[0]);
  const takesEveryKey = indexSignatures.every(
    ({ parameter }) => parameter._tag.startsWith("String") && parameter.checks === undefined,
  );
  // A record drops the keys that its key schema rejects, as a preprocessing function could.
  return takesEveryKey ? shape : pipeOf(ANY, shape);
}

function readMember(member: EffectNode | Member): Shape {
  if ("_tag" in member) return shapeOfEffect(member);
  const shape = shapeOfEffect(member.type);
  return member.isOptional ? orLiteral(shape, undefined) : shape;
}
