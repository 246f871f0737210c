import { loadSync, type PackageDefinition } from '@grpc/proto-loader';
import { protoPath } from 'grpc-health-check';
import descriptor, {
  type IDescriptorProto,
  type IFileDescriptorProto,
} from 'protobufjs/ext/descriptor/index.js';
import { schema } from '../../../src/wire/grpc.ts';

const { FileDescriptorProto } = descriptor;

/**
 * The schemas that the reflection service shows: our own, and that of the health service. Strict clients need to know
 * which fields are `optional`, and the names of map entries. protobufjs leaves out both, so they are added here.
 */
export function reflectionSchema(): PackageDefinition {
  const health = loadSync(protoPath, { keepCase: true });
  const files = [schema, health].flatMap(filesOf);
  return { files: { fileDescriptorProtos: files.map(patchFileDescriptor) } } as unknown as PackageDefinition;
}

/** Every type definition carries the file descriptors of its whole package. */
function filesOf(definitions: PackageDefinition): readonly Buffer[] {
  for (const definition of Object.values(definitions)) {
    if (Array.isArray(definition.fileDescriptorProtos)) return definition.fileDescriptorProtos as Buffer[];
  }
  return [];
}

function patchFileDescriptor(bytes: Buffer): Buffer {
  const file = FileDescriptorProto.decode(bytes) as IFileDescriptorProto;
  for (const message of file.messageType ?? []) patchMessageDescriptor(message);
  return Buffer.from(FileDescriptorProto.encode(file).finish());
}

function patchMessageDescriptor(message: IDescriptorProto): void {
  for (const field of message.field ?? []) {
    const oneof = Object.hasOwn(field, 'oneofIndex') ? message.oneofDecl?.[field.oneofIndex ?? 0] : undefined;
    // An optional field is in a oneof of its own, which protobuf names after the field.
    if (oneof?.name === `_${field.name}`) Object.assign(field, { proto3Optional: true });
    const entry = message.nestedType?.find(
      nested => nested.options?.mapEntry && nested.name === field.typeName,
    );
    if (entry !== undefined && field.name !== undefined) {
      const name = field.name.replace(/(?:^|_)(.)/g, (_, letter: string) => letter.toUpperCase());
      entry.name = `${name}Entry`;
      field.typeName = entry.name;
    }
  }
  for (const nested of message.nestedType ?? []) patchMessageDescriptor(nested);
}
