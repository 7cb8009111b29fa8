module skein.test/oracles/porcupine

go 1.27.0

tool skein.test/oracles/porcupine/porcupine

require github.com/anishathalye/porcupine v1.1.0
