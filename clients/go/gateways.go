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
	defaultPort    = "7410"          // of a gateway that nobody gave another one
	connectTimeout = 3 * time.Second // until another gateway is tried
)

// gateway is one of a site, with all its methods. It connects when it is asked for the first time.
type gateway struct {
	schema.StorageServiceClient
	schema.ObjectServiceClient
	schema.GatewayServiceClient
	schema.ApplicationServiceClient

	address    string
	connection *grpc.ClientConn
	writes     sharedWrites
	login      turn // taken during a login, so that concurrent calls share it
}

// newGateway: `roots` are the authorities of the site, nil those that the machine knows.
func newGateway(address string, roots *x509.CertPool) (*gateway, error) {
	security := credentials.NewClientTLSFromCert(roots, "")
	if roots == nil && isHere(address) {
		security = insecure.NewCredentials()
	}
	connection, err := grpc.NewClient(address,
		grpc.WithTransportCredentials(security),
		grpc.WithDisableRetry(), // it would repeat without asking
		grpc.WithKeepaliveParams(keepalive.ClientParameters{Time: 10 * time.Second, Timeout: 5 * time.Second}),
		grpc.WithConnectParams(grpc.ConnectParams{
			Backoff:           backoff.Config{BaseDelay: 100 * time.Millisecond, Multiplier: 1.6, Jitter: 0.2, MaxDelay: 2 * time.Second},
			MinConnectTimeout: time.Second,
		}))
	if err != nil {
		return nil, err
	}
	return &gateway{
		StorageServiceClient:     schema.NewStorageServiceClient(connection),
		ObjectServiceClient:      schema.NewObjectServiceClient(connection),
		GatewayServiceClient:     schema.NewGatewayServiceClient(connection),
		ApplicationServiceClient: schema.NewApplicationServiceClient(connection),
		address:                  address,
		connection:               connection,
		login:                    make(turn, 1),
	}, nil
}

// connect returns once the gateway answers. Where it fails, nothing was sent.
func (asked *gateway) connect(ctx context.Context, limit time.Duration) error {
	within, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	for {
		state := asked.connection.GetState()
		switch state {
		case connectivity.Ready:
			return nil
		case connectivity.Idle:
			asked.connection.Connect()
		case connectivity.TransientFailure:
			return failure(Unavailable, "%s cannot be reached: %s", asked.address, asked.trouble(within))
		case connectivity.Shutdown:
			return failure(Invalid, "the client is closed")
		}
		if !asked.connection.WaitForStateChange(within, state) {
			return failure(Unavailable, "%s did not answer within %s", asked.address, limit.Round(time.Millisecond))
		}
	}
}

// trouble says why it cannot be reached, such as a wrong certificate: only a call that fails says so.
func (asked *gateway) trouble(ctx context.Context) string {
	if _, err := asked.GetKeys(ctx, &schema.GetKeysRequest{}); err != nil {
		return errorOf(err).Text
	}
	return "now it can"
}

// gateways asks the first of the addresses, and the next one once that fails.
type gateways struct {
	all      []*gateway
	tokens   tokens
	isClosed atomic.Bool

	lock sync.Mutex
	at   int
}

func newGateways(addresses []string, options Options) (*gateways, error) {
	if len(addresses) == 0 {
		return nil, errors.New(`found no address, expected one such as "10.0.0.11:7410"`)
	}
	if (options.Application == "") != (options.Secret == "") {
		return nil, errors.New("found one of Application and Secret, expected both or none")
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
	site := &gateways{tokens: newTokens(options.Application, options.Secret)}
	for _, text := range addresses {
		address, err := addressOf(text)
		if err != nil {
			return nil, err
		}
		one, err := newGateway(address, roots)
		if err != nil {
			return nil, fmt.Errorf("address %s: %w", address, err)
		}
		site.all = append(site.all, one)
	}
	return site, nil
}

func (site *gateways) current() *gateway {
	site.lock.Lock()
	defer site.lock.Unlock()
	return site.all[site.at]
}

// afterCurrent returns the gateway that many places after the current one.
func (site *gateways) afterCurrent(places int) *gateway {
	site.lock.Lock()
	defer site.lock.Unlock()
	return site.all[(site.at+places)%len(site.all)]
}

// prefer makes a gateway that answered the current one.
func (site *gateways) prefer(answered *gateway) {
	site.lock.Lock()
	defer site.lock.Unlock()
	site.at = slices.Index(site.all, answered)
}

// leave asks others from now on.
func (site *gateways) leave(failed *gateway) {
	site.lock.Lock()
	defer site.lock.Unlock()
	if site.all[site.at] == failed {
		site.at = (site.at + 1) % len(site.all)
	}
}

func (site *gateways) close() error {
	site.isClosed.Store(true)
	var all []error
	for _, one := range site.all {
		all = append(all, one.connection.Close())
	}
	return errors.Join(all...)
}

var (
	isAddress = regexp.MustCompile(`^[^\s/]+$`)
	hasPort   = regexp.MustCompile(`(^[^:]+|\]):\d+$`)
)

// addressOf adds the port.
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

// isHere: TLS is left out for a gateway on this machine that nobody named an authority for.
func isHere(address string) bool {
	host, _, err := net.SplitHostPort(address)
	return err == nil && (host == "localhost" || net.ParseIP(host).IsLoopback())
}
