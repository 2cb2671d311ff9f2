// The formats in which a value can be shown.
import {byteDigits, printable, text} from './view.js';

const KUBERNETES_PREFIX = 'k8s\0';
const MAX_DEPTH = 32;

// The common fields of common Kubernetes objects as `number:name:type` (k8s.io/api, `generated.proto`). A star marks a list. Other fields keep their numbers.
const MESSAGES = new Map(Object.entries({
  Object: '1:metadata:Meta',
  Type: '1:apiVersion 2:kind',
  Meta: '1:name 2:generateName 3:namespace 4:selfLink 5:uid 6:resourceVersion 7:generation 8:creationTimestamp:time 9:deletionTimestamp:time ' +
    '10:deletionGracePeriodSeconds 11:labels:map 12:annotations:map 13:ownerReferences*:Owner 14:finalizers* 17:managedFields*:Manager',
  Owner: '1:kind 3:name 4:uid 5:apiVersion 6:controller:bool 7:blockOwnerDeletion:bool',
  Manager: '1:manager 2:operation 3:apiVersion 4:time:time 6:fieldsType 7:fieldsV1:wrapped 8:subresource',
  ConfigMap: '1:metadata:Meta 2:data:map 3:binaryData:map 4:immutable:bool',
  Secret: '1:metadata:Meta 2:data:map 3:type 5:immutable:bool',
  Namespace: '1:metadata:Meta 2:spec:NamespaceSpec 3:status:NamespaceStatus',
  NamespaceSpec: '1:finalizers*',
  NamespaceStatus: '1:phase',
  Lease: '1:metadata:Meta 2:spec:LeaseSpec',
  LeaseSpec: '1:holderIdentity 2:leaseDurationSeconds 3:acquireTime:time 4:renewTime:time 5:leaseTransitions',
  Pod: '1:metadata:Meta 2:spec:PodSpec 3:status:PodStatus',
  PodSpec: '2:containers*:Container 3:restartPolicy 4:terminationGracePeriodSeconds 6:dnsPolicy 7:nodeSelector:map 8:serviceAccountName 9:serviceAccount ' +
    '10:nodeName 11:hostNetwork:bool 12:hostPID:bool 13:hostIPC:bool 19:schedulerName 20:initContainers*:Container 25:priority',
  Container: '1:name 2:image 3:command* 4:args* 5:workingDir 6:ports*:Port 7:env*:Variable 13:terminationMessagePath 14:imagePullPolicy ' +
    '16:stdin:bool 17:stdinOnce:bool 18:tty:bool 20:terminationMessagePolicy',
  Port: '1:name 2:hostPort 3:containerPort 4:protocol',
  Variable: '1:name 2:value',
  PodStatus: '1:phase 3:message 4:reason 5:hostIP 6:podIP 7:startTime:time 9:qosClass',
  Deployment: '1:metadata:Meta 2:spec:WorkloadSpec 3:status:Unknown',
  ReplicaSet: '1:metadata:Meta 2:spec:WorkloadSpec 3:status:Unknown',
  StatefulSet: '1:metadata:Meta 2:spec:WorkloadSpec 3:status:Unknown',
  WorkloadSpec: '1:replicas 2:selector:Selector 3:template:Pod',
  Selector: '1:matchLabels:map',
  Service: '1:metadata:Meta 2:spec:ServiceSpec 3:status:Unknown',
  ServiceSpec: '1:ports*:ServicePort 2:selector:map 3:clusterIP 4:type 7:sessionAffinity',
  ServicePort: '1:name 2:protocol 3:port 5:nodePort',
}));

/** Returns the fields of a protobuf message as [number, value]. Throws if the bytes are no message of numbers and strings. */
function fields(bytes) {
  const found = [];
  let position = 0;
  const varint = () => {
    for (let value = 0n, shift = 0n; position < bytes.length && shift < 70n; shift += 7n) {
      const byte = bytes.charCodeAt(position++);
      value |= BigInt(byte & 127) << shift;
      if (byte < 128) return Number(BigInt.asIntN(64, value));
    }
    throw new Error('truncated');
  };
  while (position < bytes.length) {
    const [tag, value] = [varint(), varint()];
    if (tag < 8 || tag % 8 !== 0 && (tag % 8 !== 2 || value < 0 || value > bytes.length - position)) throw new Error('malformed');
    found.push([tag >> 3, tag % 8 === 0 ? value : bytes.slice(position, position += value)]);
  }
  return found;
}

const field = (bytes, number) => new Map(fields(bytes)).get(number) ?? '';

function attempt(work) {
  try {
    return work();
  } catch {
    return undefined;
  }
}

function decodeValue(value, type, depth) {
  if (typeof value === 'number') return type === 'bool' ? value !== 0 : value;
  if (type === 'time') return new Date(1000 * field(value, 1)).toISOString().replace('.000', '');
  if (type === 'wrapped') return printable(field(value, 1));
  const isText = !type || depth > MAX_DEPTH || type === 'guess' && value[0] !== '\n' && text(value) !== undefined;
  return (isText ? undefined : attempt(() => decode(value, type, depth + 1))) ?? printable(value);
}

function decode(bytes, message, depth = 0) {
  const known = new Map(MESSAGES.get(message)?.split(' ').map(entry => entry.split(':')).map(([number, ...rest]) => [Number(number), rest]));
  const object = {};
  for (const [number, value] of fields(bytes)) {
    const [label, type] = known.get(number) ?? [`field ${number}`, 'guess'];
    const name = label.replace('*', '');
    // Kubernetes also encodes the strings that are not set.
    if (value === '' && name === label) continue;
    if (type === 'map') (object[name] ??= Object.create(null))[printable(field(value, 1))] = printable(field(value, 2));
    else if (name !== label || name in object) object[name] = [object[name] ?? [], decodeValue(value, type, depth)].flat();
    else object[name] = decodeValue(value, type, depth);
  }
  return object;
}

/** Decodes a `runtime.Unknown`, which contains the type and the encoded object. */
function kubernetesObject(bytes) {
  const type = decode(field(bytes, 1), 'Type');
  return {...type, ...decode(field(bytes, 2), MESSAGES.has(type.kind) ? type.kind : 'Object')};
}

/** Keeps the digits of numbers that JavaScript would round. */
const exactNumber = (_, value, context) => typeof value === 'number' && context ? JSON.rawJSON(context.source) : value;

/** Returns the applicable formats, the best first, each with a function that returns its text. */
export function formats(value) {
  const object = value.startsWith(KUBERNETES_PREFIX) && attempt(() => kubernetesObject(value.slice(KUBERNETES_PREFIX.length)));
  const json = /^\s*[[{]/.test(value) && attempt(() => JSON.parse(text(value), exactNumber));
  return {
    ...object && {Kubernetes: () => JSON.stringify(object, null, 2)},
    ...json && {JSON: () => JSON.stringify(json, null, 2)},
    Text: () => printable(value),
    Hexadecimal: () => Array.from(value, byteDigits).join(' '),
  };
}
