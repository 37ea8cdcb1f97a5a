/** The size limit of a filter in UTF-8 bytes. It applies to the text as written and to its canonical form. */
export const MAX_FILTER_BYTES = 4_096;
/** The depth limit for the filter tree (a single condition has depth 1) and for nested parentheses. */
export const MAX_DEPTH = 16;
/** The limit on conditions in a filter. `data.PATH:VALUE` counts as two. A list counts as one, unless the filter is saved. */
export const MAX_CONDITIONS = 64;
/** The limit on the values in all of a filter's lists. */
export const MAX_LIST_VALUES = 200;
