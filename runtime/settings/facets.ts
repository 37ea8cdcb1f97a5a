import { attributeName, listOf } from "./schemas.ts";
import { type Group } from "./setting.ts";

/** What facets there are, beside those that every search has. */
export interface FacetsConfig {
  /** Names of extension attributes, each once. */
  readonly extensions: readonly string[];
}

const MAX_EXTENSIONS = 8;

/** The settings behind {@link FacetsConfig}. */
export const FACETS: Group<FacetsConfig> = {
  title: "Server and workers: facets",
  settings: {
    extensions: {
      name: "WEIR_SEARCH_FACET_EXTENSIONS",
      form: listOf(attributeName)
        .transform((names) => [...new Set(names)])
        .refine(({ length }) => length <= MAX_EXTENSIONS, `must be ${MAX_EXTENSIONS} names at most`),
      default: "",
      unit: "list of names",
      meaning: `The extension attributes that searches have a facet for, such as tenant,region. At most ${MAX_EXTENSIONS}. Give the workers the same: where they lack a name, facets of many events take longer.`,
    },
  },
  join: (values) => values,
};
