import { defineConfig } from 'vite';

export default defineConfig({
  // The server adapts these relative URLs to the path of each view.
  base: './',
  resolve: {
    // react-window is written for React.
    alias: { 'react/jsx-runtime': 'preact/jsx-runtime', react: 'preact/compat' },
  },
  oxc: { jsx: { runtime: 'automatic', importSource: 'preact' } },
  build: {
    target: 'es2022',
    modulePreload: false,
    license: { fileName: 'licenses.txt' },
    // The page's Content-Security-Policy allows no data: addresses.
    assetsInlineLimit: 0,
    // The binary embeds these files under fixed names.
    rolldownOptions: {
      output: { entryFileNames: 'console.js', assetFileNames: 'console[extname]', codeSplitting: false },
    },
  },
  server: { proxy: { '/api': 'http://127.0.0.1:8099' } },
});
