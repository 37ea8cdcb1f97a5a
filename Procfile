web: node cli/weir.mjs serve --host 0.0.0.0
