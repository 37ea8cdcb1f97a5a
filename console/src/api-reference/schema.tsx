import { ChevronRight } from "lucide-react";
import { createContext, type ReactNode, use, useState } from "react";

import { type OpenApiDocument, type Schema } from "#core/openapi.ts";
import { Prose } from "./prose.tsx";

/** What the references of the document point to. */
export const Components = createContext<OpenApiDocument["components"]>({
  securitySchemes: {},
  responses: {},
  schemas: {},
});

/** The last part of a reference. */
export function nameOf($ref: string): string {
  return $ref.slice($ref.lastIndexOf("/") + 1);
}

/** A name with its type and description. It expands to the fields of the type, which may contain themselves. */
export function Field({
  name,
  schema,
  isRequired = false,
  isOpen = false,
}: {
  readonly name: string;
  readonly schema: Schema;
  readonly isRequired?: boolean | undefined;
  readonly isOpen?: boolean;
}) {
  const element = elementOf(schema);
  const heading = (
    <>
      <span className="mono syntax-field">{name}</span> <span className="mono muted">{typeOf(schema)}</span>
      {isRequired && <small className="text-warning"> required</small>}
    </>
  );
  const hasMore = element.$ref ?? element.properties ?? element.anyOf ?? element.allOf ?? element.enum;
  if (hasMore === undefined) {
    return (
      <div className="api-field">
        {heading}
        <Prose text={schema.description} />
      </div>
    );
  }
  return (
    <Disclosure
      className="api-field"
      heading={heading}
      note={<Prose text={schema.description} />}
      isOpen={isOpen}
    >
      <Members schema={{ ...element, description: "" }} />
    </Disclosure>
  );
}

function Members({ schema: given }: { readonly schema: Schema }) {
  const { schemas } = use(Components);
  const schema = given.$ref === undefined ? given : (schemas[nameOf(given.$ref)] ?? {});
  const { description, properties = {}, required = [], allOf = [], anyOf = [] } = schema;
  return (
    <>
      <Prose text={description} />
      {/* A named enum explains its values in its description. */}
      {given.enum && <p className="mono syntax-string">{given.enum.join(" | ")}</p>}
      {Object.entries(properties).map(([name, each]) => (
        <Field key={name} name={name} schema={each} isRequired={required.includes(name)} />
      ))}
      {allOf.map((each, index) => (
        <Members key={index} schema={each} />
      ))}
      {anyOf.map((each, index) => (
        <Field key={index} name={index === 0 ? "either" : "or"} schema={each} isOpen />
      ))}
    </>
  );
}

/** Its children are rendered only while it is open. */
export function Disclosure(props: {
  readonly className: string;
  readonly heading: ReactNode;
  readonly note?: ReactNode;
  readonly isOpen?: boolean;
  readonly children: ReactNode;
}) {
  const [isOpen, setOpen] = useState(props.isOpen ?? false);
  return (
    <div className={props.className}>
      <button type="button" className="api-toggle" aria-expanded={isOpen} onClick={() => setOpen(!isOpen)}>
        <ChevronRight />
        {props.heading}
      </button>
      {props.note}
      {isOpen && <div className="api-inner">{props.children}</div>}
    </div>
  );
}

/** The elements of a list, map or stream, or else the schema itself. */
function elementOf(schema: Schema): Schema {
  const inner = schema.contentSchema ?? schema.items ?? valuesOf(schema);
  return inner === undefined ? schema : elementOf(inner);
}

function valuesOf({ additionalProperties }: Schema): Schema | undefined {
  return typeof additionalProperties === "object" ? additionalProperties : undefined;
}

function typeOf(schema: Schema): string {
  const values = valuesOf(schema);
  if (schema.$ref !== undefined) return nameOf(schema.$ref).replace(/^([a-z\d]+\.)+/, "");
  if (schema.contentSchema?.items) return `stream of ${typeOf(schema.contentSchema.items)}`;
  if (schema.items) return `list of ${typeOf(schema.items)}`;
  if (values) return `map of ${typeOf(values)}`;
  if (schema.const !== undefined) return JSON.stringify(schema.const);
  const types = [schema.type].flat().join(" or ");
  return [types, schema.format && `(${schema.format})`].filter(Boolean).join(" ");
}
