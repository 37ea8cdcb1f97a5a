import { useQuery } from "@tanstack/react-query";

import { type OpenApiDocument } from "#core/openapi.ts";
import { ListSearch } from "../admin/list-search.tsx";
import { API_URL } from "../api/environment.ts";
import { useUrlState } from "../lib/url-state.ts";
import { CodeBlock } from "../ui/details.tsx";
import { Badge, EmptyState } from "../ui/feedback.tsx";
import { Page } from "../ui/page.tsx";
import { Loaded, Panel } from "../ui/panel.tsx";
import { OperationDetails } from "./operation.tsx";
import { Prose } from "./prose.tsx";
import { Components, Disclosure } from "./schema.tsx";
import "./api-reference.css";

const DOCUMENT_URL = `${API_URL}/openapi.json`;

/** The server's OpenAPI document, with a command for each method. */
export default function ApiReferencePage() {
  const query = useQuery({ queryKey: [DOCUMENT_URL], queryFn: fetchDocument, staleTime: Infinity });
  const actions = (
    <>
      <ListSearch param="q" label="Find a method" placeholder="Find a method" />
      <a href={DOCUMENT_URL}>openapi.json</a>
    </>
  );
  return (
    <Page title="API reference" actions={actions}>
      <Loaded query={query}>{(document) => <Reference document={document} />}</Loaded>
    </Page>
  );
}

async function fetchDocument(): Promise<OpenApiDocument> {
  const response = await fetch(DOCUMENT_URL, { signal: AbortSignal.timeout(30_000) });
  if (!response.ok) throw new Error(`Cannot load ${DOCUMENT_URL}: the status was ${response.status}.`);
  return (await response.json()) as OpenApiDocument;
}

function Reference({ document: { info, tags, paths, components } }: { readonly document: OpenApiDocument }) {
  const [search] = useUrlState("q");
  const words = search.toLowerCase().split(/\s+/);
  const found = Object.entries(paths)
    .flatMap(([path, methods]) =>
      Object.entries(methods).map(([method, operation]) => ({
        route: `${method.toUpperCase()} ${path}`,
        operation,
      })),
    )
    .filter(({ route, operation }) =>
      words.every((word) => `${route} ${operation.summary}`.toLowerCase().includes(word)),
    );
  const groups = Map.groupBy(found, ({ operation }) => operation.tags[0]);
  return (
    <Components value={components}>
      {search === "" && (
        <Panel title="Calling the API">
          <div className="api-columns">
            <Prose text={info.description} />
            <CodeBlock
              label="Settings of the commands"
              text={`export WEIR_URL=${API_URL}\nexport WEIR_TOKEN=YOUR_TOKEN`}
            />
          </div>
        </Panel>
      )}
      {found.length === 0 && <EmptyState title="No method matches" />}
      {[...groups].map(([name, members]) => (
        // The key resets the methods after a search, which opens its only result.
        <Panel key={`${name} ${search}`} title={name} flush>
          <div className="api-service">
            <Prose text={tags.find((tag) => tag.name === name)?.description} />
          </div>
          {members.map(({ route, operation }) => (
            <Disclosure
              key={route}
              className="api-operation"
              isOpen={found.length === 1}
              heading={
                <>
                  <strong>{operation.summary}</strong>
                  <span className="mono muted truncate grow">{route}</span>
                  <Badge>{operation.security[0]?.token[0] ?? "no token"}</Badge>
                </>
              }
            >
              <OperationDetails operation={operation} />
            </Disclosure>
          ))}
        </Panel>
      ))}
    </Components>
  );
}
