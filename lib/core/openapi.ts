// The part of OpenAPI 3.1 that the server writes and the console reads.

/** A JSON Schema. Keywords that nothing reads back are not listed. */
export interface Schema {
  readonly $ref?: string;
  readonly type?: string | readonly string[];
  readonly format?: string;
  readonly description?: string;
  readonly properties?: Readonly<Record<string, Schema>>;
  readonly required?: readonly string[];
  readonly additionalProperties?: Schema | boolean;
  readonly items?: Schema;
  readonly enum?: readonly string[];
  readonly const?: string;
  readonly allOf?: readonly Schema[];
  readonly anyOf?: readonly Schema[];
  /** What a string holds. For a stream, an array of its messages. */
  readonly contentSchema?: Schema;
  readonly [keyword: string]: unknown;
}

/** The body of a request or response, by media type. */
export type Content = Readonly<Record<string, { readonly schema: Schema }>>;

/** A header of a request, or a parameter in its path or query. */
export interface Parameter {
  readonly name: string;
  readonly in: "header" | "query" | "path";
  readonly description: string;
  readonly required?: boolean;
  readonly schema: Schema;
}

/** The response with one status, or the default for all others. */
export interface Response {
  readonly description: string;
  readonly headers?: Readonly<Record<string, { readonly description: string; readonly schema: Schema }>>;
  readonly content?: Content;
}

/** A shell command that calls an operation, in the extension that common viewers show. */
export interface CodeSample {
  readonly lang: "Shell";
  readonly label: string;
  readonly source: string;
}

/** An RPC method or an HTTP route. */
export interface Operation {
  readonly operationId: string;
  readonly tags: readonly [string];
  readonly summary: string;
  readonly description: string;
  /** The scope that the token needs. Empty if no token is needed. */
  readonly security: readonly { readonly token: readonly string[] }[];
  readonly parameters?: readonly Parameter[];
  readonly requestBody?: { readonly required: boolean; readonly content: Content };
  readonly responses: Readonly<Record<string, Response | { readonly $ref: string }>>;
  readonly "x-codeSamples": readonly CodeSample[];
}

/** A group of operations: an RPC service, or related HTTP routes. */
export interface Tag {
  readonly name: string;
  readonly description: string;
}

/** The document at /openapi.json. */
export interface OpenApiDocument {
  readonly openapi: string;
  readonly info: {
    readonly title: string;
    readonly version: string;
    readonly description: string;
    readonly license: object;
  };
  readonly servers: readonly object[];
  readonly tags: readonly Tag[];
  /** By path, and then by HTTP method in lower case. */
  readonly paths: Readonly<Record<string, Readonly<Record<string, Operation>>>>;
  readonly components: {
    readonly securitySchemes: object;
    readonly responses: Readonly<Record<string, Response>>;
    readonly schemas: Readonly<Record<string, Schema>>;
  };
}
