import { isObject, parseExact } from "../files/exact-json.ts";
import { type Definition } from "./definition.ts";
import { createNamer, hasRef, toDraft07 } from "./draft-07.ts";
import { type Schema } from "./references.ts";

/** Generates an AsyncAPI 3.0 document in JSON, with one channel and a message for each event type. */
export function generateAsyncApi(
  definitions: readonly Definition[],
  info: { readonly title: string; readonly version: string },
): string {
  const claim = createNamer();
  const messages = definitions.map((definition) => {
    const key = claim(definition.type);
    return [key, toMessage(definition, `#/components/messages/${key}`)] as const;
  });
  const document = {
    asyncapi: "3.0.0",
    info,
    defaultContentType: "application/json",
    channels: {
      events: {
        description:
          "CloudEvents. A message's name is the event's type, and its payload is the event's data.",
        messages: Object.fromEntries(
          messages.map(([key]) => [key, { $ref: `#/components/messages/${key}` }]),
        ),
      },
    },
    operations: { sendEvents: { action: "send", channel: { $ref: "#/channels/events" } } },
    components: { messages: Object.fromEntries(messages) },
  };
  return `${JSON.stringify(document, null, 2)}\n`;
}

function toMessage({ type, description, deprecated, schema, example }: Definition, location: string): object {
  const data = example === "" ? undefined : parseExact(example);
  return {
    name: type,
    ...(description !== "" && { description }),
    ...(deprecated && { deprecated }),
    ...(schema !== "" && { payload: toPayload(schema, `${location}/payload`) }),
    ...(data !== undefined && !hasRef(data) && { examples: [{ payload: data }] }),
  };
}

function toPayload(text: string, location: string): object {
  const { schema, definitions } = toDraft07(parseExact(text), {
    refTo: (name) => (name === undefined ? location : `${location}/definitions/${name}`),
    adjust: withoutRefProperty,
  });
  return { ...schema, ...(definitions.size > 0 && { definitions: Object.fromEntries(definitions) }) };
}

/** The official parser takes a property named $ref for a reference, so it is described by a pattern instead. */
function withoutRefProperty(schema: Schema): Schema {
  if (!isObject(schema["properties"]) || !("$ref" in schema["properties"])) return schema;
  const { $ref, ...properties } = schema["properties"];
  const patternProperties = { ...(schema["patternProperties"] as Schema | undefined), "^\\$ref$": $ref };
  return { ...schema, properties, patternProperties };
}
