'use strict';
// Compiles Escrow.sol. `node compile.js` compares the result with Escrow.json, and `--write` updates that file.

const fs = require('node:fs');
const path = require('node:path');
const solc = require('solc');

/** Verifying a deployed contract requires the same settings. README.md lists them. */
const SETTINGS = {
  optimizer: { enabled: true, runs: 200 },
  evmVersion: 'paris',
  // Without a hash of the source's text, comments do not change the bytecode.
  metadata: { appendCBOR: false, bytecodeHash: 'none' },
  outputSelection: { '*': { '*': ['abi', 'evm.bytecode.object'] } },
};

/** ABI and bytecode of each contract in these files of this folder, by name. Warnings are errors. */
function compile(...files) {
  const read = (file) => [file, { content: fs.readFileSync(path.join(__dirname, file), 'utf8') }];
  const input = { language: 'Solidity', sources: Object.fromEntries(files.map(read)), settings: SETTINGS };
  const output = JSON.parse(solc.compile(JSON.stringify(input)));
  if (output.errors?.length) {
    throw new Error(output.errors.map((error) => error.formattedMessage).join('\n'));
  }
  const contracts = Object.values(output.contracts).flatMap(Object.entries);
  const compiled = ([name, { abi, evm }]) => [name, { abi, bytecode: `0x${evm.bytecode.object}` }];
  return Object.fromEntries(contracts.map(compiled));
}

function main(isWriting) {
  const file = path.join(__dirname, 'Escrow.json');
  const text = `${JSON.stringify({ compiler: solc.version(), ...compile('Escrow.sol').Escrow }, null, 1)}\n`;
  if (isWriting) {
    fs.writeFileSync(file, text);
  } else if (!fs.existsSync(file) || fs.readFileSync(file, 'utf8') !== text) {
    throw new Error('Escrow.json does not match the compiled Escrow.sol; next: node compile.js --write');
  }
}

if (require.main === module) {
  try {
    main(process.argv.includes('--write'));
  } catch (error) {
    console.error(error.message);
    process.exitCode = 1;
  }
}

module.exports = { compile };
