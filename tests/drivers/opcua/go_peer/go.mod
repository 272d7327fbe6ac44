module peer

go 1.27.0

require github.com/gopcua/opcua v0.8.0
