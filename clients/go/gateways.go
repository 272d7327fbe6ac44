package edgegateway

import (
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"os"
	"regexp"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"edgegateway/schema"

	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"
	"google.golang.org/grpc/connectivity"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/keepalive"
)

const (
	defaultPort    = "7410"          // used if an address has no port
	connectTimeout = 3 * time.Second // before the client tries another gateway
)

// gateway is the connection to one gateway of a site, with all its gRPC methods. It connects on first use.
type gateway struct {
	schema.StorageServiceClient
	schema.ObjectServiceClient
	schema.GatewayServiceClient
	schema.ApplicationServiceClient

	address    string
	route      []grpc.DialOption // TLS and the proxy
	connection *grpc.ClientConn
	uploads    *grpc.ClientConn // for chunks; see liveness.go
	writes     sharedWrites
	login      semaphore // held during a login, so that concurrent calls share it
}

// newGateway creates a gateway without connecting. roots are the site's CAs; nil selects the system's.
func newGateway(address string, roots *x509.CertPool, isDirect bool) (*gateway, error) {
	security := credentials.NewClientTLSFromCert(roots, "")
	if roots == nil && isLoopback(address) {
		security = insecure.NewCredentials()
	}
	route := []grpc.DialOption{grpc.WithTransportCredentials(security)}
	if isDirect {
		route = append(route, grpc.WithNoProxy())
	}
	connection, err := dial(address, route, 5*time.Second, time.Second)
	if err != nil {
		return nil, err
	}
	uploads, err := dial(address, route, uploadKeepaliveTimeout, 2*probeTimeout)
	if err != nil {
		return nil, errors.Join(err, connection.Close())
	}
	return &gateway{
		StorageServiceClient:     schema.NewStorageServiceClient(connection),
		ObjectServiceClient:      schema.NewObjectServiceClient(connection),
		GatewayServiceClient:     schema.NewGatewayServiceClient(connection),
		ApplicationServiceClient: schema.NewApplicationServiceClient(connection),
		address:                  address,
		route:                    route,
		connection:               connection,
		uploads:                  uploads,
		login:                    make(semaphore, 1),
	}, nil
}

// dial creates a connection, which connects on first use.
func dial(address string, route []grpc.DialOption, pingTimeout, handshakeTimeout time.Duration) (*grpc.ClientConn, error) {
	return grpc.NewClient(address, append(slices.Clone(route),
		grpc.WithDisableRetry(), // only the SDK decides when to retry
		grpc.WithKeepaliveParams(keepalive.ClientParameters{Time: 10 * time.Second, Timeout: pingTimeout}),
		grpc.WithConnectParams(grpc.ConnectParams{
			Backoff:           backoff.Config{BaseDelay: 100 * time.Millisecond, Multiplier: 1.6, Jitter: 0.2, MaxDelay: 2 * time.Second},
			MinConnectTimeout: handshakeTimeout,
		}))...)
}

// connect waits until the connection is ready. If it fails, nothing was sent.
func (gw *gateway) connect(ctx context.Context, timeout time.Duration) error {
	connectCtx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	for {
		state := gw.connection.GetState()
		switch state {
		case connectivity.Ready:
			return nil
		case connectivity.Idle:
			gw.connection.Connect()
		case connectivity.TransientFailure:
			return newError(Unavailable, "%s cannot be reached: %s", gw.address, gw.connectError(connectCtx))
		case connectivity.Shutdown:
			return newError(Invalid, "the client is closed")
		}
		if !gw.connection.WaitForStateChange(connectCtx, state) {
			return newError(Unavailable, "%s did not respond within %s", gw.address, timeout.Round(time.Millisecond))
		}
	}
}

// connectError returns why the gateway is unreachable, such as a wrong certificate. gRPC reports this only for a
// failed call.
func (gw *gateway) connectError(ctx context.Context) string {
	if _, err := gw.GetKeys(ctx, &schema.GetKeysRequest{}); err != nil {
		return errorOf(err).Text
	}
	return "the connection failed, but has since recovered"
}

// gateways holds the gateways of a site. It uses the first address, and moves to the next when the current one fails.
type gateways struct {
	all      []*gateway
	tokens   tokenCache
	isClosed atomic.Bool

	lock  sync.Mutex
	index int
}

func newGateways(addresses []string, options Options) (*gateways, error) {
	if len(addresses) == 0 {
		return nil, errors.New(`found no address, expected one such as "10.0.0.11:7410"`)
	}
	if (options.Application == "") != (options.Secret == "") {
		return nil, errors.New("found only one of Application and Secret, expected both or neither")
	}
	var roots *x509.CertPool
	if options.Authority != "" {
		text, err := os.ReadFile(options.Authority)
		if err != nil {
			return nil, err
		}
		roots = x509.NewCertPool()
		if !roots.AppendCertsFromPEM(text) {
			return nil, fmt.Errorf("%s: found no certificate, expected a PEM file such as authority.pem", options.Authority)
		}
	}
	site := &gateways{tokens: newTokenCache(options.Application, options.Secret)}
	for _, text := range addresses {
		address, err := addressOf(text)
		if err != nil {
			return nil, err
		}
		gw, err := newGateway(address, roots, options.Direct)
		if err != nil {
			return nil, fmt.Errorf("address %s: %w", address, err)
		}
		site.all = append(site.all, gw)
	}
	return site, nil
}

func (site *gateways) current() *gateway {
	site.lock.Lock()
	defer site.lock.Unlock()
	return site.all[site.index]
}

// afterCurrent returns the gateway that is offset positions after the current one.
func (site *gateways) afterCurrent(offset int) *gateway {
	site.lock.Lock()
	defer site.lock.Unlock()
	return site.all[(site.index+offset)%len(site.all)]
}

// prefer makes a gateway that has responded the current one.
func (site *gateways) prefer(gw *gateway) {
	site.lock.Lock()
	defer site.lock.Unlock()
	site.index = slices.Index(site.all, gw)
}

// failOver moves to the next gateway if the failed one is still current.
func (site *gateways) failOver(gw *gateway) {
	site.lock.Lock()
	defer site.lock.Unlock()
	if site.all[site.index] == gw {
		site.index = (site.index + 1) % len(site.all)
	}
}

func (site *gateways) close() error {
	site.isClosed.Store(true)
	var errs []error
	for _, gw := range site.all {
		errs = append(errs, gw.connection.Close(), gw.uploads.Close())
	}
	return errors.Join(errs...)
}

var (
	isAddress = regexp.MustCompile(`^[^\s/]+$`)
	hasPort   = regexp.MustCompile(`(^[^:]+|\]):\d+$`)
)

// addressOf validates an address, and adds the default port if it has none.
func addressOf(text string) (string, error) {
	switch {
	case !isAddress.MatchString(text):
		return "", fmt.Errorf("address: found %q, expected HOST or HOST:PORT, such as \"10.0.0.11:%s\"", text, defaultPort)
	case hasPort.MatchString(text):
		return text, nil
	default:
		return net.JoinHostPort(strings.Trim(text, "[]"), defaultPort), nil
	}
}

// isLoopback reports whether the address is on this machine. TLS is not used there unless a CA is configured.
func isLoopback(address string) bool {
	host, _, err := net.SplitHostPort(address)
	return err == nil && (host == "localhost" || net.ParseIP(host).IsLoopback())
}
