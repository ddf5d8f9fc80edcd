// A key-value chaincode that runs as a service. Usage: node chaincode.js PACKAGE_ID HOST:PORT
const { Shim } = require('fabric-shim');

const [ccid = '', address = ''] = process.argv.slice(2);

/** @type {import('fabric-shim').ChaincodeInterface} */
const chaincode = {
  async Init() {
    return Shim.success();
  },
  async Invoke(stub) {
    const [operation, key = ''] = stub.getStringArgs();
    if (operation === 'get') return Shim.success(await stub.getState(key));
    await stub.putState(key, Buffer.from('stored'));
    return Shim.success();
  },
};

Shim.server(chaincode, /** @type {import('fabric-shim').ChaincodeServerOpts} */ ({ ccid, address })).start();
