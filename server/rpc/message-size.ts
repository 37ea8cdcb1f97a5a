import { toBinary } from "@bufbuild/protobuf";
import { timestampSize } from "#core/cloudevents/encoded-size.ts";
import { isTimestampInRange } from "#core/encoding/timestamp.ts";
import {
  type CloudEvent,
  type CloudEvent_CloudEventAttributeValue as AttributeValue,
  CloudEvent_CloudEventAttributeValueSchema,
} from "#gen/io/cloudevents/v1/cloudevents_pb.ts";

/** Computes a message's protobuf size in bytes without encoding it. Unknown fields are not counted. */
export function messageSize({ id, source, specVersion, type, attributes, data }: CloudEvent): number {
  let size = textField(id) + textField(source) + textField(specVersion) + textField(type);
  for (const name in attributes) {
    const value = attributes[name];
    // A map entry always has both its key and its value.
    if (value !== undefined) size += field(field(Buffer.byteLength(name)) + field(attributeSize(value)));
  }
  switch (data.case) {
    case undefined:
      return size;
    case "binaryData":
      return size + field(data.value.length);
    case "textData":
      return size + field(Buffer.byteLength(data.value));
    case "protoData": {
      const { typeUrl, value } = data.value;
      return size + field(textField(typeUrl) + (value.length === 0 ? 0 : field(value.length)));
    }
  }
}

function attributeSize(value: AttributeValue): number {
  const { attr } = value;
  switch (attr.case) {
    case "ceString":
    case "ceUri":
    case "ceUriRef":
      return field(Buffer.byteLength(attr.value));
    case "ceBytes":
      return field(attr.value.length);
    case "ceTimestamp": {
      const time = { text: "", seconds: Number(attr.value.seconds), nanos: attr.value.nanos };
      return isTimestampInRange(time.seconds, time.nanos) ? field(timestampSize(time)) : encodedLength(value);
    }
    default:
      return encodedLength(value);
  }
}

function encodedLength(value: AttributeValue): number {
  return toBinary(CloudEvent_CloudEventAttributeValueSchema, value, { writeUnknownFields: false }).length;
}

/** proto3 omits an empty string. */
function textField(text: string): number {
  return text === "" ? 0 : field(Buffer.byteLength(text));
}

/** The size of a field with its length prefix and tag. The tag is one byte, because all field numbers are below 16. */
function field(length: number): number {
  let size = 2 + length;
  for (let rest = length; rest >= 128; rest = Math.floor(rest / 128)) size += 1;
  return size;
}
