version: v2
clean: true
plugins:
  - local: protoc-gen-es
    out: sdk/gen
    include_imports: true
    opt: [target=ts, import_extension=ts, erasable_syntax=true]
  - local: [node, dev/protoc-gen-comments.ts]
    out: sdk/gen
    strategy: all
    opt: [target=ts]
inputs:
  - directory: .
