import { attributeName, listOf } from "./schemas.ts";
import { type Group } from "./setting.ts";

/** Facets in addition to the built-in ones. */
export interface FacetsConfig {
  /** Distinct names of extension attributes. */
  readonly extensions: readonly string[];
}

const MAX_EXTENSIONS = 8;

/** The settings behind {@link FacetsConfig}. */
export const FACETS: Group<FacetsConfig> = {
  title: "Server and workers: facets",
  settings: {
    extensions: {
      name: "WEIR_SEARCH_FACET_EXTENSIONS",
      schema: listOf(attributeName)
        .transform((names) => [...new Set(names)])
        .refine(({ length }) => length <= MAX_EXTENSIONS, `must have at most ${MAX_EXTENSIONS} names`),
      default: "",
      unit: "list of names",
      description: `Up to ${MAX_EXTENSIONS} extension attributes that get a search facet, such as tenant,region. Set the same value on the workers, or facets over many events will be slower.`,
    },
  },
  build: (values) => values,
};
