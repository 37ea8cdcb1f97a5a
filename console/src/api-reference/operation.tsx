import { use } from "react";

import { type Content, type Operation } from "#core/openapi.ts";
import { CodeBlock } from "../ui/details.tsx";
import { Prose } from "./prose.tsx";
import { Components, Field, nameOf } from "./schema.tsx";

/** What an operation does, how to call it, and what it takes and returns. */
export function OperationDetails({ operation }: { readonly operation: Operation }) {
  const components = use(Components);
  const { parameters = [], requestBody, responses } = operation;
  return (
    <div className="api-columns">
      <div className="stack">
        <Prose text={operation.description} />
        {operation["x-codeSamples"].map(({ label, source }) => (
          <div key={label}>
            <h3>{label}</h3>
            <CodeBlock label={`${operation.summary} with ${label}`} text={source} />
          </div>
        ))}
      </div>
      <div className="stack">
        {(requestBody !== undefined || parameters.length > 0) && (
          <div>
            <h3>Request</h3>
            <Body content={requestBody?.content} isOpen />
            {parameters.map(({ name, in: place, description, required, schema }) => (
              <Field
                key={name}
                name={`${name} (${place})`}
                schema={{ ...schema, description }}
                isRequired={required}
              />
            ))}
          </div>
        )}
        {Object.entries(responses).map(([status, given]) => {
          // It is the same as the default.
          if (status === "400") return undefined;
          const response = "$ref" in given ? components.responses[nameOf(given.$ref)] : given;
          return (
            <div key={status}>
              <h3>{status === "default" ? "Errors" : `Response ${status}`}</h3>
              <Prose text={response?.description} />
              <Body content={response?.content} isOpen={status === "200"} />
              {Object.entries(response?.headers ?? {}).map(([name, { description, schema }]) => (
                <Field key={name} name={`${name} (header)`} schema={{ ...schema, description }} />
              ))}
            </div>
          );
        })}
      </div>
    </div>
  );
}

function Body({ content = {}, isOpen }: { readonly content: Content | undefined; readonly isOpen: boolean }) {
  return Object.entries(content).map(([mediaType, { schema }], index) => (
    <Field key={mediaType} name={mediaType} schema={schema} isOpen={isOpen && index === 0} />
  ));
}
