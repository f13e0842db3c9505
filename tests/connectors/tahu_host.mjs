// Prints each Sparkplug message at a broker as a line of JSON, decoded by Eclipse Tahu: node tahu_host.mjs URL
import mqtt from 'mqtt';
import tahu from 'sparkplug-payload';

const decoder = tahu.get('spBv1.0');
const withoutLongs = (_, value) => (value?.toNumber ? value.toNumber() : value);
const client = await mqtt.connectAsync(process.argv[2]);
client.on('message', (topic, bytes) => {
  console.log(JSON.stringify({ topic, ...decoder.decodePayload(bytes) }, withoutLongs));
});
await client.subscribeAsync('spBv1.0/#');
console.log('{}');
